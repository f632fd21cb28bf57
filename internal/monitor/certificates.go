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

// Certificates says what every host is served with over HTTPS, sorted by host: those of projects, the cluster's own, and those that
// there is a certificate for. now is the time by which certificates end.
func Certificates(s *fsm.State, now fsm.Time) []api.Certificate {
	return slices.Collect(CertificatesFrom(s, "", now))
}

// CertificatesFrom visits the same, beginning with a host or where it would be.
func CertificatesFrom(s *fsm.State, host string, now fsm.Time) iter.Seq[api.Certificate] {
	return func(yield func(api.Certificate) bool) {
		for _, h := range hostsOf(s) {
			if h.name >= host && !yield(h.served(s, now)) {
				return
			}
		}
	}
}

// host is one that users may come to.
type host struct {
	name, project string
	// unwanted says why no certificate is ordered for it, and what would change that; "" when one is.
	unwanted, hint string
}

// hostsOf gives all hosts by name.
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
		if p == nil {
			add(host{name: c.Name, project: s.HostOwner(c.Name), unwanted: "no project has this host, and its certificate is not renewed", hint: "nothing; to remove it now: kontiki certificate remove '" + c.Name + "'"})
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

// unordered is a host that State.WantedCertificates leaves out; p is nil for one of the cluster's own.
func unordered(s *fsm.State, name string, p *fsm.Project) host {
	h := host{name: name}
	if p != nil {
		h.project = p.Name
		switch d := s.ActiveOf(p); {
		case d == nil:
			h.unwanted, h.hint = "its project serves nothing yet", "deploy it: kontiki deploy … --project "+p.Name
			return h
		case d.Spec.Edge.HTTPS == fsm.HTTPSOff:
			h.unwanted, h.hint = "its project has https: off", "set https: on in its kontiki.yaml, and deploy it"
			return h
		}
	}
	h.unwanted = "no authority gives certificates for addresses and for hosts below localhost"
	h.hint = "give the project a domain, or the cluster a base domain: kontiki settings set base_domain=apps.example.org"
	return h
}

// served says what the host is served with, and what is wrong with that.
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
			return out // which takes over when this one ends
		}
	}
	if c == nil {
		c = s.Certificate(h.name)
	}
	if c != nil && h.unwanted == "" {
		out.Order = c.Order
	}
	out.Reason, out.Hint = h.missing(s, &out, now)
	return out
}

// ownEnds says that a user's certificate ends soon, or has ended: nobody but the user renews it.
func ownEnds(c *fsm.Certificate, now fsm.Time) (reason, hint string) {
	if ending(c.NotAfter, now) == "" {
		return "", ""
	}
	verb := "ends"
	if c.NotAfter <= now {
		verb = "ended"
	}
	return fmt.Sprintf("the certificate %s on %s, and the cluster does not renew those that it was given", verb, minute(c.NotAfter)),
		fmt.Sprintf("store the next one: kontiki certificate set '%s' --cert-file … --key-file …", c.Name)
}

// missing says why the host has no certificate, or will have none when the present one ends.
func (h host) missing(s *fsm.State, c *api.Certificate, now fsm.Time) (reason, hint string) {
	settings, order, stored := s.Settings(), c.Order, s.Certificate(h.name)
	switch {
	case h.unwanted != "":
		return h.unwanted, h.hint
	case c.From == api.CertificateNone && stored != nil && stored.Own:
		return "the certificate stored under this name was uploaded for another project, and is not served here",
			"ask a cluster operator to remove it: kontiki certificate remove " + h.name
	case settings.ACMEEmail == "":
		return "no certificate is ordered before acme_email is set", "say where the authority may write to: kontiki settings set acme_email=admin@example.org"
	case order.Node != "":
		reason = fmt.Sprintf("node %s has been ordering a certificate since %s", order.Node, minute(order.At))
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
		return order.Message + "; the next attempt begins in a moment", order.Hint
	case c.From != api.CertificateNone:
		return "", ""
	case retry > now:
		return "the authority takes no orders before " + minute(retry), "wait: the cluster orders by itself then"
	}
	return "a certificate is about to be ordered", "look again in a minute: kontiki certificates"
}

// minute gives a time for people who may be anywhere. One of today has its seconds: somebody may be waiting for it.
func minute(t fsm.Time) string {
	if t.Std().Format(time.DateOnly) == fsm.Now().Std().Format(time.DateOnly) {
		return t.Std().Format("2006-01-02 15:04:05 MST")
	}
	return t.Std().Format("2006-01-02 15:04 MST")
}

// From when on it is an alert that a certificate ends.
const (
	endsSoon = 14 * day
	endsNow  = 3 * day
)

// ending says how bad it is that a certificate ends then: a severity, "" while there is time.
func ending(at, now fsm.Time) string {
	switch {
	case at-now < endsNow:
		return api.SeverityCritical
	case at-now < endsSoon:
		return api.SeverityWarning
	}
	return ""
}

// certified reports whether anything is known of certificates. Without, nobody has to look at all hosts.
func certified(s *fsm.State) bool {
	for range s.Certificates() {
		return true
	}
	return false
}

// maxExpiries bounds how many hosts have a metric.
const maxExpiries = 1000

// expiries gives the hosts that have a certificate, those whose ends first before others, at most maxExpiries.
func expiries(s *fsm.State, now fsm.Time) []api.Certificate {
	if !certified(s) {
		return nil
	}
	all := slices.DeleteFunc(Certificates(s, now), func(c api.Certificate) bool { return c.From == api.CertificateNone })
	slices.SortStableFunc(all, func(a, b api.Certificate) int { return cmp.Compare(a.NotAfter, b.NotAfter) })
	return all[:min(len(all), maxExpiries)]
}
