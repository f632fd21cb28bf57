package fsm

import (
	"slices"
	"strings"
)

// Certificate is a TLS certificate for the ingress, with the status of the order for its replacement. Its key is
// encrypted with the scope "certificate/<name>".
type Certificate struct {
	Name string `json:"name"` // the host that it was ordered or uploaded for, or *.<domain>
	// Own marks a certificate that a user uploaded. No certificate is ordered for its hosts.
	Own bool `json:"own,omitempty"`
	// ClusterWide and Projects are the scope of an uploaded certificate, recorded from Level8 on. If ClusterWide is
	// set, the certificate is served for any host that it is valid for. Otherwise it is served only for the hosts of
	// Projects.
	ClusterWide bool     `json:"cluster_wide,omitempty"`
	Projects    []string `json:"projects,omitempty"`
	// Project is the project that approved this host through on-demand TLS; the host routes to it. It is "" for
	// configured hosts.
	Project   string           `json:"project,omitempty"`
	Chain     []byte           `json:"-" cbor:"chain,omitempty"` // PEM, leaf first; empty until the first certificate is issued
	Key       Sealed           `json:"-" cbor:"key,omitzero"`
	Hosts     []string         `json:"hosts,omitempty"` // the names that the leaf is valid for, including wildcards
	Issuer    string           `json:"issuer,omitempty"`
	Directory string           `json:"directory,omitempty"` // ACME directory of the issuing CA, recorded from Level8 on
	NotBefore Time             `json:"not_before,omitzero"`
	NotAfter  Time             `json:"not_after,omitzero"`
	Order     CertificateOrder `json:"order,omitzero"`
	CreatedAt Time             `json:"created_at"`
	UpdatedAt Time             `json:"updated_at"`
	Indexes
}

// CertificateOrder is the latest attempt to obtain a certificate from the ACME CA.
type CertificateOrder struct {
	Attempt    uint64      `json:"attempt,omitempty"` // number of orders placed for this certificate so far
	Node       string      `json:"node,omitempty"`    // the node that places the order; "" if none is in progress
	At         Time        `json:"at,omitzero"`       // when the order was assigned, or when it failed
	Challenges []Challenge `json:"-" cbor:"challenges,omitempty"`
	Failures   int         `json:"failures,omitempty"` // consecutive failures
	Refusals   int         `json:"refusals,omitempty"` // number of those failures that were rejections by the CA
	Message    string      `json:"message,omitempty"`  // why the last attempt failed, in one sentence
	Hint       string      `json:"hint,omitempty"`     // how to fix the failure
	Retry      Time        `json:"retry,omitzero"`     // earliest time of the next attempt
}

// Challenge is an ACME challenge, which proves to the CA that the cluster controls a host. Every node responds to it.
type Challenge struct {
	Token            string `json:"token"`
	KeyAuthorization string `json:"key_authorization"`
}

// ACMEAccount is the cluster's account at the ACME CA. Its key is encrypted with the scope "acme".
type ACMEAccount struct {
	Directory string `json:"directory"`
	Email     string `json:"email"`
	URL       string `json:"url"` // account URL, assigned by the CA
	Key       Sealed `json:"key"`
}

// ACMEPause is a period in which the CA accepts no orders.
type ACMEPause struct {
	At  Time   `json:"at"`
	For Millis `json:"for"`
}

// Until returns the end of the pause, by the clock of the node that reported it, or 0 if p is nil.
func (p *ACMEPause) Until() Time {
	if p == nil {
		return 0
	}
	return p.At + Time(p.For)
}

// Issued reports whether there is a certificate to serve.
func (c *Certificate) Issued() bool { return len(c.Chain) > 0 }

// Certificate returns the certificate with the given name, or nil.
func (s *State) Certificate(name string) *Certificate {
	return get[Certificate](s, tableCertificates, byID, name)
}

// Certificates iterates over the certificates by name.
func (s *State) Certificates() func(yield func(*Certificate) bool) {
	return all[Certificate](s, tableCertificates)
}

// CertificateFor returns the best certificate for a host at the given time, or nil if none covers it.
func (s *State) CertificateFor(host string, now Time) *Certificate {
	var best *Certificate
	for c := range s.CertificatesFor(host) {
		if best == nil || s.preferred(c, best, host, now) {
			best = c
		}
	}
	return best
}

// preferred reports whether host should be served with c rather than o. The criteria are, in order: the certificate has not
// expired, it is not a fallback, it names the host instead of matching it with a wildcard, it was uploaded, and it expires
// later.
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

// CertificatesFor iterates over the certificates that may be served for a host, including expired ones. A certificate
// that names both the host and *.<domain> is yielded twice.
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

// HasOwnCertificate reports whether an uploaded certificate covers a host, even an expired one. No certificate is
// ordered for such a host.
func (s *State) HasOwnCertificate(host string) bool {
	for c := range s.CertificatesFor(host) {
		if c.Own && s.use(c, host) == useAlways {
			return true
		}
	}
	return false
}

// ProjectOfHost returns the project that has host as a custom domain, as an on-demand TLS host or, failing those, under a
// wildcard domain. It returns nil if there is none.
func (s *State) ProjectOfHost(host string) *Project {
	if p := s.ProjectOfExactHost(host); p != nil {
		return p
	}
	return s.wildcardOwner(host)
}

// ProjectOfExactHost is like ProjectOfHost, but does not expand wildcard domains.
func (s *State) ProjectOfExactHost(host string) *Project {
	if p := s.ProjectByDomain(host); p != nil {
		return p
	}
	if c := s.Certificate(host); c != nil && c.Project != "" {
		return s.Project(c.Project)
	}
	return nil
}

// CertificateOrders iterates over the certificates that a node is currently ordering, by name.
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

// WantedCertificate is a name for which the cluster needs a certificate.
type WantedCertificate struct {
	Name    string // a host, or *.<domain>
	Project string // the project that owns the host; "" for the cluster's own hosts
}

// WantedCertificates iterates over the distinct names that need a certificate, including names that already have one: the
// custom domains and on-demand TLS hosts of projects that use HTTPS, the hosts under the base domain, and the API domain.
// Wildcards require dns_credential. A wildcard certificate for the base domain replaces the certificates for the individual
// hosts under that domain, except while orders for the wildcard are failing. No certificate is ordered until acme_email is
// set.
func (s *State) WantedCertificates() func(yield func(WantedCertificate) bool) {
	settings := s.Settings()
	wanted := func(host string) bool { return len(host) <= maxDomain && CertifiableHost(host) }
	served := func(host string) bool { return wanted(host) && host != settings.APIDomain } // false for the API domain, which no project may serve
	return func(yield func(WantedCertificate) bool) {
		if settings.APIDomain != "" && wanted(settings.APIDomain) && !yield(WantedCertificate{Name: settings.APIDomain}) {
			return
		}
		wildcard := settings.DNSCredential != ""
		if wildcard && wanted(settings.BaseDomain) && !yield(WantedCertificate{Name: "*." + settings.BaseDomain}) {
			return
		}
		base := s.Certificate("*." + settings.BaseDomain)
		perHost := !wildcard || base != nil && base.Order.Failures > 0
		for p := range s.Projects("") {
			if !s.overHTTPS(p) {
				continue
			}
			if host := p.Name + "." + settings.BaseDomain; perHost && served(host) && !yield(WantedCertificate{host, p.Name}) {
				return
			}
			for _, host := range p.Domains {
				if served(host) && (wildcard || !IsWildcard(host)) && s.PassthroughOwner(host) == nil && !yield(WantedCertificate{host, p.Name}) {
					return
				}
			}
		}
		for c := range s.Certificates() {
			// Keep the certificates of hosts under a former base domain, which still redirect to the current one.
			if !c.Own && s.FormerBase(c.Name) != "" && s.ProjectByDomain(c.Name) == nil && !yield(WantedCertificate{Name: c.Name}) {
				return
			}
			if c.Project != "" && s.ProjectByDomain(c.Name) == nil && s.overHTTPS(s.Project(c.Project)) && served(c.Name) && !yield(WantedCertificate{c.Name, c.Project}) {
				return
			}
		}
	}
}

// CertifiableHost reports whether a CA would issue a certificate for a host. That excludes IP addresses and localhost
// names.
func CertifiableHost(host string) bool {
	last := host[strings.LastIndexByte(host, '.')+1:]
	return last != "localhost" && strings.Trim(last, "0123456789") != ""
}

// overHTTPS reports whether a project has a live deployment with HTTPS enabled.
func (s *State) overHTTPS(p *Project) bool {
	d := s.ActiveOf(p)
	return d != nil && d.Spec.Edge.HTTPS != HTTPSOff
}

// Challenge returns the response to the ACME challenge for a host and token. ok is false if no order has that
// challenge.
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
