package fsm

import (
	"slices"
	"strings"
)

// certificateUse says whether a certificate may be served for a host that it is valid for.
type certificateUse int

const (
	useNever certificateUse = iota
	// useFallback serves the certificate only while the host has no other valid one. A certificate is still ordered for
	// the host.
	useFallback
	useAlways
)

// use reports whether c may be served for host, based on the scope of an uploaded certificate. The scope is compared with
// the host's current owner, so a certificate stops being served when its domain moves to another project.
func (s *State) use(c *Certificate, host string) certificateUse {
	if !c.Own || c.ClusterWide {
		return useAlways
	}
	owner := s.HostOwner(host)
	unclaimed := owner == "" && !s.ReservedHost(host) && !strings.HasPrefix(host, "*.")
	if len(c.Projects) > 0 {
		if unclaimed && host == c.Name || slices.Contains(c.Projects, owner) {
			return useAlways
		}
		return useNever
	}
	// The certificate was uploaded below Level8, so its scope is not recorded and must be inferred. A certificate
	// stored under a wildcard name is served for every host, because only a cluster operator can have uploaded it.
	if unclaimed || host == c.Name || strings.HasPrefix(c.Name, "*.") || owner != "" && owner == s.HostOwner(c.Name) {
		return useAlways
	}
	return useFallback
}

// CoveredHosts returns the sorted hosts that a certificate with the given subject names is valid for. A wildcard is expanded
// to the configured hosts that it matches. The wildcard of a base domain matches every project and is returned unchanged.
func (s *State) CoveredHosts(names []string) []string {
	var hosts []string
	settings := s.Settings()
	for _, name := range names {
		parent, wildcard := strings.CutPrefix(name, "*.")
		if !wildcard || parent == settings.BaseDomain || parent == s.FormerBase(name) {
			hosts = with(hosts, name)
			continue
		}
		match := func(host string) {
			if _, rest, _ := strings.Cut(host, "."); rest == parent {
				hosts = with(hosts, host)
			}
		}
		match(settings.APIDomain)
		for p := range s.Projects("") {
			for _, domain := range p.Domains {
				match(domain)
			}
		}
		for c := range s.Certificates() {
			if c.Project != "" {
				match(c.Name)
			}
		}
	}
	return hosts
}

// Abandoned reports whether the uploaded certificate c is obsolete: the projects it was uploaded for no longer own any
// of its hosts, and the host it is stored under has a new owner. Its only remaining effect is to block the ordering of
// a certificate for that host.
func (s *State) Abandoned(c *Certificate) bool {
	inUse := func(host string) bool { return s.use(c, host) != useNever }
	return !inUse(c.Name) && !slices.ContainsFunc(s.CoveredHosts(c.Hosts), inUse)
}
