package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// IsWildcard reports whether name has the form *.<domain>. As in a certificate, the asterisk matches exactly one label.
func IsWildcard(name string) bool { return strings.HasPrefix(name, "*.") }

// WildcardFor returns the wildcard that matches host: *.example.org for www.example.org.
func WildcardFor(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// CheckProjectDomain is like CheckDomain, but also accepts a wildcard.
func CheckProjectDomain(domain string) error { return checkProjectDomain(domain, LevelNewest) }

func checkProjectDomain(domain string, level Level) error {
	if !level.Has(feature.WildcardDomains) || !strings.Contains(domain, "*") {
		return CheckDomain(domain)
	}
	if !IsWildcard(domain) || len(domain) > maxDomain || CheckDomain(domain[2:]) != nil || isIPv4(domain[2:]) {
		return invalid("domains", "%q is not a valid wildcard domain", clip(domain)).WithHint("use one leading asterisk and a lowercase domain, such as *.example.org")
	}
	return nil
}

// levelOfDomains returns the lowest level that accepts the domains, or 0 for any.
func levelOfDomains(domains []string) Level {
	if slices.ContainsFunc(domains, IsWildcard) {
		return Level8
	}
	return 0
}

// wildcardOwner returns the project with a wildcard domain that matches host, or nil. A wildcard never matches an address of
// the cluster, the base domain, or a project's host under a former base domain.
func (s *State) wildcardOwner(host string) *Project {
	p := s.ProjectByDomain(WildcardFor(host))
	if p == nil || strings.HasPrefix(host, ".") || host == s.Settings().BaseDomain || s.ReservedHost(host) {
		return nil
	}
	if former := s.FormerBase(host); former != "" && s.projectBelow(host, former) != nil {
		return nil
	}
	return p
}

// checkWildcardClaim returns an error if adding domain to the project requires a role for the whole cluster. The role is
// required in two cases: for a new wildcard, because it claims names that others may need and makes the cluster edit DNS
// records, and for a host under another project's wildcard.
func (s *State) checkWildcardClaim(project, domain string) error {
	switch owner := s.HostOwner(domain); {
	case owner == project:
		return nil
	case IsWildcard(domain):
		return errs.New(errs.Forbidden, "adding the wildcard domain %s requires the deployer role for the whole cluster", clip(domain)).WithField("domains").
			WithHint("ask a user with the cluster-wide deployer role to add the domain (kontiki projects domains %s), or use domain_check to accept hosts on demand", project)
	case owner != "" && s.exactOwner(domain) == "":
		return errs.New(errs.Exists, "%s is under a wildcard domain of another project", clip(domain)).WithField("domains").
			WithHint("use another domain, or ask a user with the cluster-wide deployer role to add the domain: kontiki projects domains %s", project)
	}
	return nil
}
