package monitor

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// Certificates returns the certificate status of every host, sorted by host: project hosts, the cluster's own hosts and
// any other host with a stored certificate. Expiry is evaluated at now.
func Certificates(s *fsm.State, now fsm.Time) []api.Certificate {
	return slices.Collect(CertificatesFrom(s, "", now))
}

// CertificatesFrom iterates over the same list, starting at host or the next one after it.
func CertificatesFrom(s *fsm.State, host string, now fsm.Time) iter.Seq[api.Certificate] {
	return func(yield func(api.Certificate) bool) {
		for _, h := range hostsOf(s) {
			if h.name >= host && !yield(h.served(s, now)) {
				return
			}
		}
	}
}

// host is a host name that the cluster may serve.
type host struct {
	name, project string
	// unwanted says why no certificate is requested for the host, and hint says how to change that. Both are "" if a
	// certificate is requested.
	unwanted, hint string
}

// hostsOf returns all hosts, sorted by name.
func hostsOf(s *fsm.State) []host {
	found := map[string]host{}
	add := func(h host) {
		if _, known := found[h.name]; !known {
			found[h.name] = h
		}
	}
	for w := range s.WantedCertificates() {
		add(host{name: w.Name, project: w.Project})
	}
	settings := s.Settings()
	if settings.APIDomain != "" {
		add(unordered(s, settings.APIDomain, nil))
	}
	if settings.DNSCredential != "" {
		add(unordered(s, "*."+settings.BaseDomain, nil))
	}
	for p := range s.Projects("") {
		if settings.DNSCredential == "" {
			add(unordered(s, p.Name+"."+settings.BaseDomain, p))
		}
		for _, name := range p.Domains {
			add(unordered(s, name, p))
		}
	}
	for c := range s.Certificates() {
		p := s.Project(c.Project)
		if owner := s.HostOwner(c.Name); p == nil && settings.DNSCredential != "" && c.Name == owner+"."+settings.BaseDomain {
			add(host{name: c.Name, project: owner}) // no warning about renewal: the wildcard certificate takes over when this certificate expires
			continue
		}
		if p == nil {
			add(host{name: c.Name, project: s.HostOwner(c.Name), unwanted: "no project uses this host, so its certificate is not renewed", hint: "no action needed, unless you want to remove the certificate now: kontiki certificate remove '" + c.Name + "'"})
			continue
		}
		add(unordered(s, c.Name, p))
	}
	out := make([]host, 0, len(found))
	for _, h := range found {
		out = append(out, h)
	}
	slices.SortFunc(out, func(a, b host) int { return strings.Compare(a.name, b.name) })
	return out
}

// unordered describes a host for which no certificate is ordered (State.WantedCertificates omits it), with the reason
// and a hint. p is the host's project, or nil for the cluster's own hosts.
func unordered(s *fsm.State, name string, p *fsm.Project) host {
	h := host{name: name}
	if p != nil {
		h.project = p.Name
		switch d := s.ActiveOf(p); {
		case d == nil:
			h.unwanted, h.hint = "the host's project has no live deployment", "deploy the project: kontiki deploy … --project "+p.Name
			return h
		case s.PassthroughOwner(name) != nil:
			h.unwanted, h.hint = "the host uses TLS passthrough, so its service provides the certificate", "no action needed"
			return h
		case d.Spec.Edge.HTTPS == fsm.HTTPSOff:
			h.unwanted, h.hint = "HTTPS is disabled for the host's project (https: off)", "set https: on in the project's kontiki.yaml, and redeploy"
			return h
		case fsm.IsWildcard(name) && fsm.CertifiableHost(name) && d.Spec.Edge.DomainCheck != "":
			h.unwanted, h.hint = "dns_credential is not set, so no wildcard certificate can be issued. Instead, a certificate is issued for each host that the project's domain_check endpoint accepts", "no action needed"
			return h
		case fsm.IsWildcard(name) && fsm.CertifiableHost(name):
			h.unwanted = "a wildcard certificate requires access to the DNS provider, and dns_credential is not set"
			h.hint = "set dns_credential, upload a certificate, or set domain_check in kontiki.yaml to get one certificate per host"
			return h
		}
	}
	h.unwanted = "certificate authorities do not issue certificates for IP addresses or localhost domains"
	h.hint = "add a domain to the project, or set the cluster's base domain: kontiki settings set base_domain=apps.example.org"
	return h
}

// served returns the host's certificate status, including any problem.
func (h host) served(s *fsm.State, now fsm.Time) api.Certificate {
	out := api.Certificate{Host: h.name, Project: h.project, From: api.CertificateNone}
	c := s.CertificateFor(h.name, now)
	if c != nil {
		out.From, out.Name, out.Issuer, out.NotBefore, out.NotAfter = api.CertificateACME, c.Name, c.Issuer, c.NotBefore, c.NotAfter
		if c.Own {
			out.From = api.CertificateOwn
			out.Reason, out.Hint = ownEnds(c, now)
			return out
		}
		if s.HasOwnCertificate(h.name) {
			return out // nothing to report: the custom certificate takes over when this one expires
		}
	}
	// Without dns_credential a wildcard certificate is not renewed, so the host depends on its own order.
	if c == nil || c.Name != h.name && fsm.IsWildcard(c.Name) && s.Settings().DNSCredential == "" && c.NotAfter-now < 30*day {
		c = s.Certificate(h.name)
	}
	if c != nil && h.unwanted == "" {
		out.Order = c.Order
	}
	out.Reason, out.Hint = h.missing(s, &out, now)
	return out
}

// ownEnds returns a reason and hint if a custom certificate is expiring or has expired. Only the user can renew it.
func ownEnds(c *fsm.Certificate, now fsm.Time) (reason, hint string) {
	if expirySeverity(c.NotAfter, now) == "" {
		return "", ""
	}
	verb := "expires"
	if c.NotAfter <= now {
		verb = "expired"
	}
	return fmt.Sprintf("the certificate %s on %s, and custom certificates are not renewed automatically", verb, minute(c.NotAfter)),
		fmt.Sprintf("upload a new certificate: kontiki certificate set '%s' --cert-file … --key-file …", c.Name)
}

// missing explains why the host has no certificate, or why its certificate will not be renewed.
func (h host) missing(s *fsm.State, c *api.Certificate, now fsm.Time) (reason, hint string) {
	settings, order, stored := s.Settings(), c.Order, s.Certificate(h.name)
	switch {
	case h.unwanted != "":
		return h.unwanted, h.hint
	case c.From == api.CertificateNone && stored != nil && stored.Own:
		return "the uploaded certificate for this host belongs to another project, so this project cannot use it",
			"ask a cluster operator to remove the certificate: kontiki certificate remove " + h.name
	case settings.ACMEEmail == "":
		return "automatic certificates are disabled because acme_email is not set", "to enable HTTPS, set a Let's Encrypt contact email: kontiki settings set acme_email=admin@example.org"
	case order.Node != "":
		reason = fmt.Sprintf("node %s has been requesting a certificate since %s", order.Node, minute(order.At))
		if order.Failures > 0 {
			reason += fmt.Sprintf("; the last attempt failed: %s", order.Message)
		}
		return reason, order.Hint
	}
	retry := max(order.Retry, s.Cluster().ACMEPause.Until())
	switch {
	case order.Failures > 0 && retry > now:
		return fmt.Sprintf("%s; the next attempt is at %s", order.Message, minute(retry)), order.Hint
	case order.Failures > 0:
		return order.Message + "; retrying shortly", order.Hint
	case c.From != api.CertificateNone:
		return "", ""
	case retry > now:
		return "the certificate authority is not accepting orders until " + minute(retry), "no action needed; the certificate request is retried automatically"
	}
	return "a certificate will be requested shortly", "check again in a minute: kontiki certificates"
}

// minute formats a time with its zone. Today's times include seconds, because the user may be waiting for them.
func minute(t fsm.Time) string {
	if t.Std().Format(time.DateOnly) == fsm.Now().Std().Format(time.DateOnly) {
		return t.Std().Format("2006-01-02 15:04:05 MST")
	}
	return t.Std().Format("2006-01-02 15:04 MST")
}

// Remaining lifetimes at which an expiring certificate raises an alert.
const (
	expiryWarning  = 14 * day
	expiryCritical = 3 * day
)

// expirySeverity returns the severity of a certificate's expiry time, or "" if it is far enough away.
func expirySeverity(at, now fsm.Time) string {
	switch {
	case at-now < expiryCritical:
		return api.SeverityCritical
	case at-now < expiryWarning:
		return api.SeverityWarning
	}
	return ""
}

// certified reports whether the state has any certificates. If not, callers can skip scanning all hosts.
func certified(s *fsm.State) bool {
	for range s.Certificates() {
		return true
	}
	return false
}

// maxExpiries bounds how many hosts have a metric.
const maxExpiries = 1000

// expiries returns up to maxExpiries hosts that have a certificate, the earliest expiry first.
func expiries(s *fsm.State, now fsm.Time) []api.Certificate {
	if !certified(s) {
		return nil
	}
	all := slices.DeleteFunc(Certificates(s, now), func(c api.Certificate) bool { return c.From == api.CertificateNone })
	slices.SortStableFunc(all, func(a, b api.Certificate) int { return cmp.Compare(a.NotAfter, b.NotAfter) })
	return all[:min(len(all), maxExpiries)]
}
