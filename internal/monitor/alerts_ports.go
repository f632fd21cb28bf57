package monitor

import (
	"fmt"
	"net"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/inventory"
)

// portTaken says how bad it is that a node serves no users at some of its addresses: a severity, "" when there are none. While no host has a
// certificate, nor is to get one, nobody misses HTTPS.
func portTaken(s *fsm.State, where []inventory.Unserved) string {
	severity := ""
	for _, u := range where {
		switch {
		case u.Scheme == "http":
			return api.SeverityCritical
		case s.Settings().ACMEEmail != "" || certified(s):
			severity = api.SeverityWarning
		case severity == "":
			severity = api.SeverityInfo
		}
	}
	return severity
}

// unserved names addresses at which a node serves no users.
func unserved(where []inventory.Unserved) string {
	names := make([]string, len(where))
	for i, u := range where {
		names[i] = fmt.Sprintf("over %s at %s", strings.ToUpper(u.Scheme), u.Address)
	}
	return strings.Join(names, " and ")
}

// freePorts says how a node gets addresses that another process has.
func freePorts(node string, where []inventory.Unserved) string {
	var ports, settings []string
	for _, u := range where {
		_, port, _ := net.SplitHostPort(u.Address) // the node has checked it
		ports = append(ports, "sport = :"+port)
		settings = append(settings, map[string]string{"http": "ingress_addr", "https": "ingress_tls_addr"}[u.Scheme])
	}
	return fmt.Sprintf("find it on the machine of node %s, and stop it: sudo ss -ltnp '%s'; or start the node with another %s", node, strings.Join(ports, " or "), strings.Join(settings, " and "))
}
