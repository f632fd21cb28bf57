package fsm

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// S3Project returns the name of the project that serves the cluster's own S3 endpoint from its volumes, or "". Storing those volumes
// in the bucket would multiply the data. The project is recognized by a host of its own, or by a port that it publishes on the nodes.
func (s *State) S3Project() string {
	u, err := url.Parse(s.S3Endpoint())
	if err != nil || u.Host == "" {
		return ""
	}
	host := strings.ToLower(u.Hostname())
	name := s.exactOwner(host) // a wildcard domain may cover a host that is served elsewhere
	if port := u.Port(); port != "" && s.isNodeHost(host) {
		name = cmp.Or(s.publisherOf(port), name)
	}
	if p := s.Project(name); p == nil || len(p.Volumes) == 0 {
		return ""
	}
	return name
}

func (s *State) isNodeHost(host string) bool {
	if host == "localhost" || net.ParseIP(host).IsLoopback() || slices.Contains(s.Settings().PublicAddresses, host) {
		return true
	}
	return slices.ContainsFunc(collect(s.Nodes()), func(n *Node) bool {
		name, _, _ := net.SplitHostPort(n.ClusterAddr)
		return strings.EqualFold(name, host)
	})
}

// publisherOf returns the project whose live deployment publishes a TCP port, or "".
func (s *State) publisherOf(port string) string {
	for d := range s.DeploymentsIn(StatusActive) {
		if d.publishes() && slices.ContainsFunc(d.Spec.Network.Ports, func(p PublishedPort) bool { return strconv.Itoa(p.Port) == port && p.Protocol != "udp" }) {
			return d.Project
		}
	}
	return ""
}
