package projects

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// foreignHost reports whether host belongs to the cluster or to a project that the caller does not operate.
// host is one of State.CoveredHosts.
func foreignHost(c *rest.Call, state *fsm.State, host string) bool {
	if owner := state.HostOwner(host); owner != "" {
		return !c.Operates(owner)
	}
	return host == state.Settings().APIDomain || strings.HasPrefix(host, "*.")
}

// mayCertificate returns an error unless the caller may replace or remove the certificate stored under name.
// Another project's host is reported as not found.
func (s *Handlers) mayCertificate(c *rest.Call, name string) error {
	// Catch up first, because a request to another node may just have moved a host to another project.
	if !c.Operates("") {
		if err := c.CatchUp(); err != nil {
			return err
		}
	}
	state := c.Replica.State()
	c.Project = state.HostOwner(name)
	if c.Rights.Role(c.Project) == "" {
		return noHost(name)
	}
	if err := rest.RequireRole(c.Rights.Role(c.Project), c.Route.Role, rest.ScopeName(c.Project)); err != nil {
		return err
	}
	stored := state.Certificate(name)
	if stored == nil || c.Operates("") {
		return nil
	}
	for _, host := range state.CoveredHosts(stored.Hosts) {
		if served := state.CertificateFor(host, fsm.Now()); served != nil && served.Name == name && foreignHost(c, state, host) {
			return errs.New(errs.Forbidden, "you cannot change the certificate for %s: it also serves hosts outside your projects", name).
				WithHint("ask a cluster operator to replace or remove the certificate")
		}
	}
	return nil
}

// scopeCertificate limits an upload to the projects that the caller operates, and rejects a certificate that is valid
// for a host outside those projects.
func scopeCertificate(c *rest.Call, state *fsm.State, set *fsm.CertificateSet) error {
	recorded := state.Has(feature.DomainOwnership)
	if c.Operates("") {
		set.ClusterWide = recorded
		return nil
	}
	hosts, projects := []string{set.Name}, []string{c.Project}
	for _, host := range state.CoveredHosts(set.Issued.Hosts) {
		if foreignHost(c, state, host) {
			// Report the wildcard instead of the host that it matched, because the caller may not be allowed to see
			// that host.
			if !slices.Contains(set.Issued.Hosts, host) {
				_, parent, _ := strings.Cut(host, ".")
				host = "*." + parent
			}
			return errs.New(errs.Forbidden, "the certificate also covers %s, which includes hosts outside your projects", host).WithField("chain").
				WithHint("use a certificate for your own hosts only, or ask a cluster operator to upload this one")
		}
		if owner := state.HostOwner(host); owner != "" && host != set.Name {
			hosts, projects = append(hosts, host), append(projects, owner)
		}
	}
	if recorded {
		set.Projects = slices.Compact(slices.Sorted(slices.Values(projects)))
	} else {
		// Below level 8, the state cannot store a certificate's projects. Limit the certificate to the current hosts of
		// the caller's projects instead.
		set.Issued.Hosts = hosts
	}
	return nil
}
