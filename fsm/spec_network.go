package fsm

import (
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Network connects a deployment's containers to their project's network. The zero value leaves them on the engine's
// shared bridge, unless Settings.IsolateProjects applies.
type Network struct {
	// Private attaches the containers to the project network. All other fields require it.
	Private bool `json:"private,omitempty"`
	// Shared records that Private was turned off explicitly, which overrides Settings.IsolateProjects.
	Shared bool `json:"shared,omitempty" level:"9,optional"`
	// Networks are the segments of the project network that the containers join; empty means DefaultNetwork. Two services
	// can connect to each other if they share a segment.
	Networks []NetworkMembership `json:"networks,omitempty"`
	// Aliases are additional names of the service in all its segments.
	Aliases []string `json:"aliases,omitempty"`
	// Links names other projects. The service can connect to those services of a linked project that link back to this
	// project.
	Links []string `json:"links,omitempty"`
	// Ports are published on every node.
	Ports []PublishedPort `json:"ports,omitempty"`
	// DNS lists the servers that resolve names outside the project. If it is empty, the engine's servers are used.
	DNS []string `json:"dns,omitempty"`
}

// DefaultNetwork is the segment that a service joins if it lists no networks.
const DefaultNetwork = "default"

// NetworkMembership is a service's membership in one segment of the project network, which Compose calls a network.
type NetworkMembership struct {
	Name    string   `json:"name"`
	Aliases []string `json:"aliases,omitempty"` // additional names of the service in this segment
	// Internal segments have no route out of the cluster. A service has external access if any of its segments
	// is not internal.
	Internal bool `json:"internal,omitempty"`
}

// PortProtocol is a transport protocol.
type PortProtocol string

// The protocols of published ports.
const (
	TCP PortProtocol = "tcp"
	UDP PortProtocol = "udp"
)

// PublishedPort forwards a port of every node to the service's containers.
type PublishedPort struct {
	Port     int          `json:"port"`   // port on the nodes
	Target   int          `json:"target"` // port in the container
	Protocol PortProtocol `json:"protocol"`
}

// String returns the nodes' port and its protocol, such as 5432/tcp.
func (p PublishedPort) String() string { return strconv.Itoa(p.Port) + "/" + string(p.Protocol) }

// Memberships returns Networks, or the default segment if it is empty.
func (n Network) Memberships() []NetworkMembership {
	if len(n.Networks) == 0 {
		return []NetworkMembership{{Name: DefaultNetwork}}
	}
	return n.Networks
}

// Internal reports whether the containers have no route out of the cluster.
func (n Network) Internal() bool {
	return !slices.ContainsFunc(n.Memberships(), func(m NetworkMembership) bool { return !m.Internal })
}

// Limits of one service's network settings.
const (
	maxMemberships    = 32
	maxAliases        = 64
	maxLinks          = 256
	maxPublishedPorts = 256
	maxDNSServers     = 2 // the engine queries at most three servers, and the node's router is always the first
)

// networkName matches the names of segments and aliases. Like Docker, it accepts underscores.
var networkName = regexp.MustCompile(`^\w[\w-]*(\.\w[\w-]*)*$`)

func validNetworkName(name string) bool {
	return len(name) <= 253 && networkName.MatchString(name) && !slices.ContainsFunc(strings.Split(name, "."), func(label string) bool { return len(label) > 63 })
}

// Validate returns errs.Invalid, with the field, for settings that no cluster accepts.
func (n Network) Validate() error {
	for _, list := range []struct {
		field       string
		size, limit int
	}{{"networks", len(n.Networks), maxMemberships}, {"aliases", len(n.Aliases), maxAliases}, {"links", len(n.Links), maxLinks},
		{"ports", len(n.Ports), maxPublishedPorts}, {"dns", len(n.DNS), maxDNSServers}} {
		if list.size > list.limit {
			return invalid("network."+list.field, "%s has %d entries; the limit is %d", list.field, list.size, list.limit)
		}
		if list.size > 0 && !n.Private {
			return invalid("network."+list.field, "%s requires the project network", list.field).WithHint("set network.private to true")
		}
	}
	if err := n.validateNames(); err != nil {
		return err
	}
	for _, server := range n.DNS {
		if addr, err := netip.ParseAddr(server); err != nil || !addr.Is4() {
			return invalid("network.dns", "DNS server %q is not an IPv4 address", clip(server))
		}
	}
	return validatePorts(n.Ports)
}

func (n Network) validateNames() error {
	aliases := slices.Clone(n.Aliases)
	for i, m := range n.Networks {
		if !validNetworkName(m.Name) {
			return invalid("network.networks", "invalid network name %q", clip(m.Name)).WithHint("use letters, digits, dots, dashes and underscores")
		}
		if slices.ContainsFunc(n.Networks[:i], func(o NetworkMembership) bool { return o.Name == m.Name }) {
			return invalid("network.networks", "network %q is listed twice", m.Name)
		}
		aliases = append(aliases, m.Aliases...)
	}
	if len(aliases) > maxAliases {
		return invalid("network.aliases", "aliases has %d entries; the limit is %d", len(aliases), maxAliases)
	}
	for _, alias := range aliases {
		if !validNetworkName(alias) {
			return invalid("network.aliases", "alias %q is not a valid host name", clip(alias)).WithHint("use letters, digits, dots, dashes and underscores")
		}
	}
	for _, project := range n.Links {
		if CheckName("project", project) != nil {
			return invalid("network.links", "link %q is not a valid project name", clip(project))
		}
	}
	return nil
}

func validatePorts(ports []PublishedPort) error {
	for i, p := range ports {
		switch {
		case p.Protocol != TCP && p.Protocol != UDP:
			return invalid("network.ports", "unsupported protocol %q", clip(string(p.Protocol))).WithHint("use tcp or udp")
		case p.Port < 1 || p.Port > 65535 || p.Target < 1 || p.Target > 65535:
			return invalid("network.ports", "invalid port mapping %d:%d", p.Port, p.Target).WithHint("use ports from 1 to 65535")
		case slices.ContainsFunc(ports[:i], p.collides):
			return invalid("network.ports", "port %s is published twice", p)
		}
	}
	return nil
}
