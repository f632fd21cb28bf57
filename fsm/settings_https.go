package fsm

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// HTTPSSettings configure certificates and the cluster's public addresses. Without ACMEEmail no certificate is ordered,
// and only hosts with an uploaded certificate are redirected to HTTPS.
type HTTPSSettings struct {
	ACMEEmail      string `json:"acme_email,omitempty" level:"5"`      // contact address for the CA
	ACMEDirectory  string `json:"acme_directory,omitempty" level:"5"`  // ACME directory URL; "" for Let's Encrypt
	ACMECA         string `json:"acme_ca,omitempty" level:"5"`         // PEM root certificates to trust for the ACME server, in addition to the system's roots
	ACMECredential string `json:"acme_credential,omitempty" level:"5"` // name of the credential for external account binding
	// DNSCredential is the name of the credential for the DNS provider. It enables wildcard certificates for
	// *.<base domain> and for the projects' wildcard domains.
	DNSCredential string `json:"dns_credential,omitempty" level:"5"`
	// Resolver is the host:port of the DNS server used to check domains; "" for each machine's own resolver.
	Resolver string `json:"resolver,omitempty" level:"5"`
	// PublicAddresses are the IP addresses or host names at which users reach the cluster, if they differ from the
	// nodes' own.
	PublicAddresses []string `json:"public_addresses,omitempty" level:"5"`
	// APIDomain is a host at which the ingress serves the cluster's API, webhooks and dashboard.
	APIDomain string `json:"api_domain,omitempty" level:"5"`
	// HTTPSPort is the port in redirects to HTTPS. 0 means 443, or the node's own HTTPS port if the request came
	// directly to the node's port.
	HTTPSPort int `json:"https_port,omitempty" level:"5"`
}

// DirectoryURL returns the ACME directory in effect.
func (s HTTPSSettings) DirectoryURL() string {
	return cmp.Or(s.ACMEDirectory, "https://acme-v02.api.letsencrypt.org/directory")
}

func (s HTTPSSettings) validate(base string, bad func(field, hint string) error) error {
	switch {
	case s.ACMEEmail != "" && !mailAddress(s.ACMEEmail):
		return bad("acme_email", "use an email address such as admin@example.org")
	case s.ACMEDirectory != "" && !httpsURL(s.ACMEDirectory):
		return bad("acme_directory", "use the https URL of an ACME directory")
	case len(s.ACMECA) > maxChain || s.ACMECA != "" && !strings.Contains(s.ACMECA, "-----BEGIN CERTIFICATE-----"):
		return bad("acme_ca", "use PEM certificates of at most 65536 bytes")
	case s.ACMECredential != "" && CheckName("credential", s.ACMECredential) != nil:
		return bad("acme_credential", "use the name of an acme credential")
	case s.DNSCredential != "" && CheckName("credential", s.DNSCredential) != nil:
		return bad("dns_credential", "use the name of a cloudflare, route53 or rfc2136 credential")
	case s.Resolver != "" && !hostPort(s.Resolver):
		return bad("resolver", "use the host:port of a DNS server, such as 10.0.0.53:53")
	case len(s.PublicAddresses) > 100 || slices.ContainsFunc(s.PublicAddresses, func(a string) bool { _, err := netip.ParseAddr(a); return err != nil && CheckDomain(a) != nil }):
		return bad("public_addresses", "use at most 100 IP addresses or host names")
	case s.APIDomain != "" && (CheckDomain(s.APIDomain) != nil || s.APIDomain == base):
		return bad("api_domain", "use a dedicated host name such as kontiki.example.org")
	case s.HTTPSPort < 0 || s.HTTPSPort > 65535:
		return bad("https_port", "use a port from 1 to 65535")
	}
	return nil
}

func httpsURL(s string) bool {
	return strings.HasPrefix(s, "https://") && validTarget(s) && len(s) <= maxPath && Printable(s) && !strings.ContainsAny(s, " %")
}

func hostPort(s string) bool {
	host, port, err := net.SplitHostPort(s)
	return err == nil && host != "" && port != "" && validServer(s)
}

// FormerBase is a previous base domain. Hosts under it redirect to the current base domain until the time in Until.
type FormerBase struct {
	Domain string `json:"domain"`
	Until  Time   `json:"until"`
}

// keepBase is how long, in log time, a former base domain redirects. maxFormerBases is the number of former base domains
// that are kept.
const (
	keepBase       = Time(30 * 24 * 60 * 60 * 1000)
	maxFormerBases = 5
)

// formerBases returns the list of former base domains after a change of base domain.
func formerBases(c *Cluster, now string, at Time) []FormerBase {
	out := []FormerBase{{Domain: c.Settings.BaseDomain, Until: at + keepBase}}
	for _, f := range c.FormerBases {
		if f.Domain != now && f.Domain != c.Settings.BaseDomain && f.Until > at && len(out) < maxFormerBases {
			out = append(out, f)
		}
	}
	return out
}

// FormerBase returns the former base domain that a host is under, or "" if there is none or it has expired by log time.
func (s *State) FormerBase(host string) string {
	c := s.Cluster()
	if c == nil {
		return ""
	}
	for _, f := range c.FormerBases {
		if f.Until > s.LogTime && strings.HasSuffix(host, "."+f.Domain) {
			return f.Domain
		}
	}
	return ""
}
