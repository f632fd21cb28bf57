package fsm

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// ReservedHost reports whether host is an address of the cluster itself: an IP address, the host name of a node, one of
// public_addresses, api_domain, or the single sign-on redirect host. host is in lower case, without a port or a trailing dot.
//
// Users open the dashboard at these hosts, and nobody can sign in at a host that belongs to a project. Assigning a reserved
// host to a project therefore requires a role for the whole cluster.
func (s *State) ReservedHost(host string) bool {
	if host == "" {
		return false
	}
	// An IP address that reaches the ingress belongs to a node or a load balancer, whether or not the state lists it.
	if settings := s.Settings(); isIPv4(host) || host == "localhost.localdomain" || host == settings.APIDomain || slices.Contains(settings.PublicAddresses, host) {
		return true
	}
	if s.IsSSOHost(host) {
		return true
	}
	for n := range s.Nodes() {
		for _, addr := range [...]string{n.ClusterAddr, n.APIAddr, n.IngressAddr} {
			if name, _, err := net.SplitHostPort(addr); err == nil && strings.TrimSuffix(strings.ToLower(name), ".") == host {
				return true
			}
		}
	}
	return false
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
// on-demand TLS hosts, its default and deployment hosts below the current or a former base domain, and the remaining hosts
// under its wildcard domains. It never owns api_domain or the single sign-on redirect host.
func (s *State) HostOwner(host string) string {
	if owner := s.exactOwner(host); owner != "" {
		return owner
	}
	if p := s.wildcardOwner(host); p != nil {
		return p.Name
	}
	return ""
}

// exactOwner is like HostOwner, but does not expand wildcard domains.
func (s *State) exactOwner(host string) string {
	if host == s.Settings().APIDomain || s.IsSSOHost(host) {
		return ""
	}
	p := s.projectBelow(host, s.Settings().BaseDomain)
	if p == nil {
		p = s.ProjectOfExactHost(host)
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
	if p := s.Project(label); p != nil { // the name of a pull request's preview also contains "--"
		return p
	}
	if _, project, ok := strings.Cut(label, "--"); ok {
		label = project
	}
	return s.Project(label)
}

// CheckDomainClaim returns an error if domain belongs to a project other than the given one. Apply enforces it from Level8 on.
// Another project's wildcard domain is no conflict here, because a cluster deployer may override it.
func (s *State) CheckDomainClaim(project, domain string) error {
	// No role may override this: the project would receive authorization codes, and could sign in as an admin.
	if s.IsSSOHost(domain) {
		return errs.New(errs.Exists, "%s is the host of the single sign-on redirect URL", clip(domain)).WithField("domains").
			WithHint("use another domain, or ask an administrator to change the URL: kontiki sso set --redirect-url URL")
	}
	if owner := s.exactOwner(domain); owner != "" && owner != project {
		return errs.New(errs.Exists, "%s belongs to another project", clip(domain)).WithField("domains").
			WithHint("use another domain, or ask a cluster operator to look up its owner with: kontiki certificates")
	}
	return nil
}

// CheckNewDomains checks the domains that a request or a project file adds to a project, before they are proposed.
// clusterWide reports whether the requester has the deployer role for the whole cluster. The check is made here because
// Apply does not know the requester's role.
func (s *State) CheckNewDomains(project string, domains []string, clusterWide bool) error {
	for _, domain := range domains {
		if !clusterWide {
			if err := cmp.Or(s.checkReserved(project, domain), s.checkWildcardClaim(project, domain)); err != nil {
				return err
			}
		}
		// Leave the check to Apply where possible: this node may not have seen the domain's removal from
		// another project yet.
		if !s.Has(feature.DomainOwnership) && s.ProjectByDomain(domain) == nil {
			if err := s.CheckDomainClaim(project, domain); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkReserved returns an error if host is reserved and the project does not have it already.
func (s *State) checkReserved(project, host string) error {
	if s.ReservedHost(host) && s.HostOwner(host) != project {
		return errs.New(errs.Exists, "%s is reserved: it is an IP address, or the host name of a node, the load balancer or the API", clip(host)).
			WithField("domains").WithHint("use another host name, or ask a user with the cluster-wide deployer role to add the domain: kontiki projects domains %s", project)
	}
	if endpoint, _ := s.s3Address(); host == endpoint && s.Has(feature.UnconfiguredS3) && s.HostOwner(host) != project { // see S3Project
		return errs.New(errs.Exists, "%s is reserved: it is the cluster's S3 endpoint", clip(host)).
			WithField("domains").WithHint("use another host name, or ask a user with the cluster-wide deployer role to add the domain: kontiki projects domains %s", project)
	}
	return nil
}
