package fsm

import (
	"net"
	"slices"
	"strings"

	"kontiki/errs"
)

// ReservedHost reports whether host is an address of the cluster itself: an IP address, the host name of a node, one of
// public_addresses, or api_domain. host is in lower case, without a port or a trailing dot.
//
// Users open the dashboard at these hosts, and browsers share a host's cookies between its ports. No request for a reserved host
// is routed to a project, even if the project had the domain before the host was reserved.
func (s *State) ReservedHost(host string) bool { return s.reservedHosts().contains(host) }

// reservedHosts holds the host names that a cluster reserves.
type reservedHosts []string

func (s *State) reservedHosts() reservedHosts {
	var hosts reservedHosts
	if c := s.Cluster(); c != nil {
		hosts = append(append(hosts, c.Settings.APIDomain), c.Settings.PublicAddresses...)
	}
	for n := range s.Nodes() {
		for _, addr := range [...]string{n.ClusterAddr, n.APIAddr, n.IngressAddr} {
			if host, _, err := net.SplitHostPort(addr); err == nil {
				hosts = append(hosts, strings.TrimSuffix(strings.ToLower(host), "."))
			}
		}
	}
	return hosts
}

// contains includes every IP address: one that reaches the ingress belongs to a node or a load balancer, whether or not the state
// lists it.
func (r reservedHosts) contains(host string) bool {
	return host != "" && (isIPv4(host) || host == "localhost.localdomain" || slices.Contains(r, host))
}

// isIPv4 reports whether host consists of numbers only, which browsers parse as an IPv4 address: 127.1 and 0x7f.0x1 are both
// 127.0.0.1. An IPv6 address is never a valid domain.
func isIPv4(host string) bool {
	for label := range strings.SplitSeq(host, ".") {
		digits := "0123456789"
		if rest, hex := strings.CutPrefix(label, "0x"); hex {
			label, digits = rest, "0123456789abcdef"
		}
		if strings.Trim(label, digits) != "" {
			return false
		}
	}
	return true
}

// HostOwner returns the name of the project that host belongs to, or "" if there is none. A project owns its domains, its
// customers' hosts, and its default and deployment hosts below the current or a former base domain. It never owns a reserved host.
func (s *State) HostOwner(host string) string {
	if s.ReservedHost(host) {
		return ""
	}
	p := s.projectBelow(host, s.Settings().BaseDomain)
	if p == nil {
		p = s.ProjectOfHost(host)
	}
	if former := s.FormerBase(host); p == nil && former != "" {
		p = s.projectBelow(host, former)
	}
	if p == nil {
		return ""
	}
	return p.Name
}

// projectBelow returns the project named by <project>.<base> or <deployment>--<project>.<base>, or nil.
func (s *State) projectBelow(host, base string) *Project {
	label, below := strings.CutSuffix(host, "."+base)
	if !below || strings.Contains(label, ".") {
		return nil
	}
	if _, project, ok := strings.Cut(label, "--"); ok {
		label = project
	}
	return s.Project(label)
}

// CheckDomainClaim returns an error if domain is a reserved host or belongs to a project other than the given one.
// Apply enforces it from Level8 on.
func (s *State) CheckDomainClaim(project, domain string) error {
	if s.ReservedHost(domain) {
		return errs.New(errs.Exists, "%s is reserved: IP addresses and the host names of nodes, the load balancer and the API cannot be project domains", clip(domain)).
			WithField("domains").WithHint("remove it from the project's domains, and use a host name of its own that resolves to the cluster")
	}
	if owner := s.HostOwner(domain); owner != "" && owner != project {
		return errs.New(errs.Exists, "%s belongs to another project", clip(domain)).WithField("domains").
			WithHint("use another domain, or ask a cluster operator, who can find its owner with: kontiki certificates")
	}
	return nil
}

// CheckPublicAddresses returns an error if a new value of public_addresses would reserve a host that a project is served at.
// Apply enforces it from Level8 on.
func (s *State) CheckPublicAddresses(addresses []string) error {
	for _, host := range addresses {
		if owner := s.HostOwner(host); owner != "" {
			return errs.New(errs.Exists, "%s belongs to project %q, which would no longer be served there", host, owner).WithField("public_addresses").
				WithHint("use the load balancer's IP address, or remove the domain from the project first: kontiki projects domains %s", owner)
		}
	}
	return nil
}
