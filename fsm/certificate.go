package fsm

import (
	"slices"
	"strings"
)

// Certificate is what hosts are served with over TLS, and how far the order for the next one is. Its key is sealed for the scope
// "certificate/<name>".
type Certificate struct {
	Name string `json:"name"` // the host that it was ordered or set for, or *.<domain>
	// Own is true for a certificate that a user gave: nothing is ordered for its hosts.
	Own bool `json:"own,omitempty"`
	// ClusterWide and Projects are the scope of an uploaded certificate, recorded from Level8 on: it is served for any host that it is
	// valid for, or only for the hosts of these projects.
	ClusterWide bool     `json:"cluster_wide,omitempty"`
	Projects    []string `json:"projects,omitempty"`
	// Project is the one that has vouched for a host which nobody configured; the host leads to it. "" for all others.
	Project   string           `json:"project,omitempty"`
	Chain     []byte           `json:"-" cbor:"chain,omitempty"` // PEM, the leaf first; empty before the first was issued
	Key       Sealed           `json:"-" cbor:"key,omitzero"`
	Hosts     []string         `json:"hosts,omitempty"` // that the leaf is good for, *.<domain> too
	Issuer    string           `json:"issuer,omitempty"`
	NotBefore Time             `json:"not_before,omitzero"`
	NotAfter  Time             `json:"not_after,omitzero"`
	Order     CertificateOrder `json:"order,omitzero"`
	CreatedAt Time             `json:"created_at"`
	UpdatedAt Time             `json:"updated_at"`
	Indexes
}

// CertificateOrder is the latest attempt at getting a certificate from its authority.
type CertificateOrder struct {
	Attempt    uint64      `json:"attempt,omitempty"` // counts all orders of the certificate
	Node       string      `json:"node,omitempty"`    // that places it; "" when none is under way
	At         Time        `json:"at,omitzero"`       // when that node was given it, or when it failed
	Challenges []Challenge `json:"-" cbor:"challenges,omitempty"`
	Failures   int         `json:"failures,omitempty"` // in a row
	Refusals   int         `json:"refusals,omitempty"` // of those, the ones that were the authority's answer
	Message    string      `json:"message,omitempty"`  // why the last one failed, in one sentence
	Hint       string      `json:"hint,omitempty"`     // what to do about it
	Retry      Time        `json:"retry,omitzero"`     // no other attempt before then
}

// Challenge is what the authority asks for to see that the host is the cluster's. Every node answers it.
type Challenge struct {
	Token            string `json:"token"`
	KeyAuthorization string `json:"key_authorization"`
}

// ACMEAccount is the cluster's account at the authority that certificates are ordered from. Its key is sealed for the scope "acme".
type ACMEAccount struct {
	Directory string `json:"directory"`
	Email     string `json:"email"`
	URL       string `json:"url"` // of the account, given by the authority
	Key       Sealed `json:"key"`
}

// ACMEPause says for how long the authority takes no orders.
type ACMEPause struct {
	At  Time   `json:"at"`
	For Millis `json:"for"`
}

// Until gives the end of the pause, by the clock of the node that was told of it; 0 when there is none.
func (p *ACMEPause) Until() Time {
	if p == nil {
		return 0
	}
	return p.At + Time(p.For)
}

// Issued reports whether there is a certificate to serve.
func (c *Certificate) Issued() bool { return len(c.Chain) > 0 }

// Certificate finds a certificate by its name; nil when there is none.
func (s *State) Certificate(name string) *Certificate {
	return get[Certificate](s, tableCertificates, byID, name)
}

// Certificates visits the certificates by name.
func (s *State) Certificates() func(yield func(*Certificate) bool) {
	return all[Certificate](s, tableCertificates)
}

// CertificateFor finds the certificate to serve a host with at that time; nil when none is good for it.
func (s *State) CertificateFor(host string, now Time) *Certificate {
	var best *Certificate
	for c := range s.CertificatesFor(host) {
		if best == nil || s.preferred(c, best, host, now) {
			best = c
		}
	}
	return best
}

// preferred reports whether host is served with c rather than o. The order of preference is: not expired, not a fallback, naming the host
// rather than a wildcard, uploaded, expiring last.
func (s *State) preferred(c, o *Certificate, host string, now Time) bool {
	if valid := c.NotAfter > now; valid != (o.NotAfter > now) {
		return valid
	}
	if a, b := s.use(c, host), s.use(o, host); a != b {
		return a > b
	}
	if exact := c.names(host); exact != o.names(host) {
		return exact
	}
	if c.Own != o.Own {
		return c.Own
	}
	return c.NotAfter > o.NotAfter
}

func (c *Certificate) names(host string) bool {
	return c.Name == host || slices.Contains(c.Hosts, host)
}

// CertificatesFor visits the certificates that may be served for a host, including expired ones. One that names both the host and
// *.<domain> is visited twice.
func (s *State) CertificatesFor(host string) func(yield func(*Certificate) bool) {
	return func(yield func(*Certificate) bool) {
		names := []string{host}
		if _, parent, ok := strings.Cut(host, "."); ok {
			names = append(names, "*."+parent)
		}
		for _, name := range names {
			for c := range walk[Certificate](s.txn.Get(tableCertificates, byHost, key(name))) {
				if s.use(c, host) != useNever && !yield(c) {
					return
				}
			}
		}
	}
}

// HasOwnCertificate reports whether a user gave a certificate that is good for a host, ended or not: nothing is ordered for it.
func (s *State) HasOwnCertificate(host string) bool {
	for c := range s.CertificatesFor(host) {
		if c.Own && s.use(c, host) == useAlways {
			return true
		}
	}
	return false
}

// ProjectOfHost finds the project that a host leads to as one of its domains, or of its customers'; nil when there is none.
func (s *State) ProjectOfHost(host string) *Project {
	if p := s.ProjectByDomain(host); p != nil {
		return p
	}
	if c := s.Certificate(host); c != nil && c.Project != "" {
		return s.Project(c.Project)
	}
	return nil
}

// CertificateOrders visits the certificates whose order is under way at a node, by name.
func (s *State) CertificateOrders(node string) func(yield func(*Certificate) bool) {
	return walk[Certificate](s.txn.Get(tableCertificates, byNode+"_prefix", key(node)))
}

func orderKey(c *Certificate) []byte {
	if c.Order.Node == "" {
		return nil
	}
	return append(key(c.Order.Node), c.Name...)
}

func hostKeys(c *Certificate) [][]byte {
	if !c.Issued() {
		return nil
	}
	keys := make([][]byte, len(c.Hosts))
	for i, h := range c.Hosts {
		keys[i] = key(h)
	}
	return keys
}

// WantedCertificate is a name that the cluster is to have a certificate for.
type WantedCertificate struct {
	Name    string // a host, or *.<base domain>
	Project string // whose host it is, "" for the cluster's own
}

// WantedCertificates visits the names that certificates are ordered for, each once, whether or not there is one: the domains of
// projects that are served over HTTPS and those of their customers, the hosts below the base domain, and the API's own. Without an
// account's address nothing is ordered for any of them.
func (s *State) WantedCertificates() func(yield func(WantedCertificate) bool) {
	settings := s.Settings()
	wanted := func(host string) bool { return len(host) <= maxDomain && CertifiableHost(host) }
	served := func(host string) bool { return wanted(host) && host != settings.APIDomain } // by a project
	return func(yield func(WantedCertificate) bool) {
		if settings.APIDomain != "" && wanted(settings.APIDomain) && !yield(WantedCertificate{Name: settings.APIDomain}) {
			return
		}
		wildcard := settings.DNSCredential != ""
		if wildcard && wanted(settings.BaseDomain) && !yield(WantedCertificate{Name: "*." + settings.BaseDomain}) {
			return
		}
		for p := range s.Projects("") {
			if !s.overHTTPS(p) {
				continue
			}
			if host := p.Name + "." + settings.BaseDomain; !wildcard && served(host) && !yield(WantedCertificate{host, p.Name}) {
				return
			}
			for _, host := range p.Domains {
				if served(host) && !yield(WantedCertificate{host, p.Name}) {
					return
				}
			}
		}
		for c := range s.Certificates() {
			if !c.Own && s.FormerBase(c.Name) != "" && s.ProjectByDomain(c.Name) == nil && !yield(WantedCertificate{Name: c.Name}) { // it leads to the present one
				return
			}
			if c.Project != "" && s.ProjectByDomain(c.Name) == nil && s.overHTTPS(s.Project(c.Project)) && served(c.Name) && !yield(WantedCertificate{c.Name, c.Project}) {
				return
			}
		}
	}
}

// CertifiableHost reports whether authorities give certificates for a host: they do not for addresses and for this machine's own names.
func CertifiableHost(host string) bool {
	last := host[strings.LastIndexByte(host, '.')+1:]
	return last != "localhost" && strings.Trim(last, "0123456789") != ""
}

// overHTTPS reports whether a project has a version that is to be served over HTTPS.
func (s *State) overHTTPS(p *Project) bool {
	d := s.ActiveOf(p)
	return d != nil && d.Spec.Edge.HTTPS != HTTPSOff
}

// Challenge finds what a host answers to the authority that asks for a token; false when no order asks for it.
func (s *State) Challenge(host, token string) (keyAuthorization string, ok bool) {
	c := s.Certificate(host)
	if c == nil {
		return "", false
	}
	for _, x := range c.Order.Challenges {
		if x.Token == token {
			return x.KeyAuthorization, true
		}
	}
	return "", false
}
