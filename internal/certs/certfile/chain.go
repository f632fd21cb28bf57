package certfile

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"time"
)

// buildChain returns the chain to serve for leaf, using the uploaded certificates in any order. It omits certificates
// that are unrelated to leaf, and expired certificates that have an unexpired alternative. warning is set if the chain
// does not lead to a root.
func buildChain(leaf *x509.Certificate, uploaded []*x509.Certificate, roots *x509.CertPool, now time.Time) (chain []*x509.Certificate, warning string, err error) {
	noRoots := roots.Equal(x509.NewCertPool())
	options := x509.VerifyOptions{Roots: roots.Clone(), Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range uploaded {
		if issuedBy(c, c) {
			options.Roots.AddCert(c)
		} else {
			options.Intermediates.AddCert(c)
		}
	}
	if paths, err := leaf.Verify(options); err == nil {
		longest := slices.MaxFunc(paths, func(a, b []*x509.Certificate) int { return len(a) - len(b) })
		chain = slices.DeleteFunc(longest, func(c *x509.Certificate) bool { return !slices.ContainsFunc(uploaded, c.Equal) })
		return extendChain(chain, uploaded, now), "", nil // keep cross-signed certificates, which older clients need
	}
	chain = extendChain([]*x509.Certificate{leaf}, uploaded, now)
	last := chain[len(chain)-1]
	options.Roots.AddCert(last)
	if _, err := leaf.Verify(options); err != nil {
		return nil, "", verifyError(leaf, err)
	}
	if i := slices.IndexFunc(uploaded, func(c *x509.Certificate) bool { return issuedBy(last, c) && !validAt(c, now) }); i >= 0 {
		return nil, "", badChain("the certificate of %s in the chain has expired or is not yet valid", subject(uploaded[i])).WithHint("download the current chain from your CA")
	}
	missing := fmt.Sprintf("append the certificate of %s, or use the full-chain file from your CA", issuerOf(last))
	if i := slices.IndexFunc(uploaded, func(c *x509.Certificate) bool { return c.IsCA && c != leaf }); i >= 0 && len(chain) == 1 {
		return nil, "", badChain("the certificate chain is incomplete: %s was issued by %s, but the CA certificate in the file is %s", subject(leaf), issuerOf(leaf), subject(uploaded[i])).WithHint("%s", missing)
	}
	if len(chain) == 1 && !noRoots && fromPublicCA(leaf) {
		return nil, "", badChain("an intermediate certificate is missing: %s was issued by %s, which is not in the file", subject(leaf), issuerOf(leaf)).WithHint("%s", missing)
	}
	return chain, fmt.Sprintf("the issuer %s is not trusted by this node. Only clients that trust the issuer, such as a CDN or company devices, will accept the certificate. "+
		"If the certificate is from a public CA, append the missing intermediate certificates", issuerOf(last)), nil
}

// extendChain appends issuers from candidates until it reaches a root or finds no issuer that is valid at the given
// time.
func extendChain(chain, candidates []*x509.Certificate, now time.Time) []*x509.Certificate {
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(candidates, func(c *x509.Certificate) bool {
			return validAt(c, now) && !slices.ContainsFunc(chain, c.Equal) && issuedBy(last, c)
		})
		if i < 0 || issuedBy(last, last) {
			return chain
		}
		chain = append(chain, candidates[i])
	}
}

func issuedBy(c, issuer *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, issuer.RawSubject) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// fromPublicCA reports whether the certificate embeds Certificate Transparency timestamps (RFC 6962). Certificates from
// private CAs, such as a CDN's origin CA or a company CA, have none.
func fromPublicCA(c *x509.Certificate) bool {
	for _, e := range c.Extensions {
		if e.Id.Equal(asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 11129, 2, 4, 2}) {
			return true
		}
	}
	return false
}

func verifyError(leaf *x509.Certificate, err error) error {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.IncompatibleUsage {
		return badChain("the certificate for %s is not a server certificate", subject(leaf)).WithHint("request a certificate with the extended key usage serverAuth")
	}
	return badChain("browsers would reject the certificate for %s: %w", subject(leaf), err).WithHint("request a new certificate from your CA")
}
