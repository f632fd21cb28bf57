package certfile

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Limits on an uploaded certificate.
const (
	maxCertHosts = 100
	maxChain     = 64 << 10 // bytes of PEM
)

func badChain(format string, args ...any) *errs.Error {
	return errs.New(errs.Invalid, format, args...).WithField("chain")
}

func badKey(format string, args ...any) *errs.Error {
	return errs.New(errs.Invalid, format, args...).WithField("key")
}

// Checked is an uploaded certificate in normalized form.
type Checked struct {
	fsm.Issued        // the Key field is not set
	PrivateKey string // PKCS #8 in PEM format
	Warning    string
}

// Check returns an error if clients would reject the certificate at the given time. roots are the CAs that
// this node trusts.
func Check(name string, in api.CertificateSet, roots *x509.CertPool, now time.Time) (out Checked, err error) {
	files, err := readUploadedCertificate(in)
	if err != nil {
		return out, err
	}
	leaf, key, err := findLeaf(name, files, now)
	if err != nil {
		return out, err
	}
	if leaf.PublicKeyAlgorithm == x509.MLDSA { // nodes of earlier versions could not load it, and TLS 1.2 clients could not connect
		return out, badKey("ML-DSA certificates are not supported").WithHint("use an RSA, ECDSA or Ed25519 key")
	}
	chain, warning, err := buildChain(leaf, files.Certificates, roots, now)
	if err != nil {
		return out, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return out, badKey("the private key cannot be stored: %w", err)
	}
	out = Checked{PrivateKey: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})), Warning: warning,
		Issuer: issuerOf(leaf), NotBefore: fsm.Time(leaf.NotBefore.UnixMilli()), NotAfter: fsm.Time(leaf.NotAfter.UnixMilli())}
	for _, c := range chain {
		out.Chain = append(out.Chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	for _, h := range leaf.DNSNames {
		if h = strings.ToLower(h); fsm.CheckCertificateName(h) == nil && !slices.Contains(out.Hosts, h) {
			out.Hosts = append(out.Hosts, h)
		}
	}
	if len(out.Hosts) > maxCertHosts || len(out.Chain) > maxChain {
		return Checked{}, badChain("the certificate for %s is too large: %d hosts, %d bytes", name, len(out.Hosts), len(out.Chain)).
			WithHint("use a certificate with at most %d hosts and %d bytes", maxCertHosts, maxChain)
	}
	return out, nil
}

// readUploadedCertificate returns the certificates and keys of a request. Either file may contain both.
func readUploadedCertificate(in api.CertificateSet) (all Contents, err error) {
	for _, file := range []struct{ field, content string }{{"chain", in.Chain}, {"key", in.Key}} {
		found, err := Read(file.content, in.Password)
		if err != nil {
			e := errs.From(err)
			return all, e.WithField(cmp.Or(e.Field, file.field))
		}
		all.Certificates, all.Keys = append(all.Certificates, found.Certificates...), append(all.Keys, found.Keys...)
	}
	switch {
	case len(all.Certificates) == 0:
		return all, badChain("the file contains no certificate").WithHint("use a PEM, DER, P7B or PFX file")
	case len(all.Keys) == 0:
		return all, badKey("no private key was provided").WithHint("add the certificate's private key; the key file contains a line such as -----BEGIN PRIVATE KEY-----")
	}
	return all, nil
}

// findLeaf returns the certificate for name and its key. A renewal may reuse the key, so if several certificates match,
// it returns the one that expires last.
func findLeaf(name string, files Contents, now time.Time) (*x509.Certificate, crypto.Signer, error) {
	var problem error
	latestFirst := slices.SortedStableFunc(slices.Values(files.Certificates), func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for _, c := range latestFirst {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		i := slices.IndexFunc(files.Keys, func(key crypto.Signer) bool { return ok && public.Equal(key.Public()) })
		if i < 0 {
			continue
		}
		err := cmp.Or(checkHost(name, c), checkDates(c, now))
		if err == nil {
			return c, files.Keys[i], nil
		}
		problem = cmp.Or(problem, err)
	}
	if problem != nil {
		return nil, nil, problem
	}
	i := slices.IndexFunc(files.Certificates, func(c *x509.Certificate) bool { return !c.IsCA || len(c.DNSNames) > 0 })
	if i < 0 {
		return nil, nil, badChain("the file contains only CA certificates, such as %s", subject(files.Certificates[0])).WithHint("add the certificate for %s to the file", name)
	}
	return nil, nil, badKey("the private key does not match the certificate for %s", subject(files.Certificates[i])).WithHint("use the private key that was used to request this certificate")
}

func checkHost(name string, leaf *x509.Certificate) error {
	switch {
	case leaf.VerifyHostname(name) == nil:
		return nil
	case len(leaf.DNSNames) == 0:
		return badChain("the certificate has no DNS name in subjectAltName, which browsers require").WithHint("request a certificate with %s in subjectAltName", name)
	}
	return badChain("the certificate is valid for %s, not for %s", errs.Line(strings.Join(leaf.DNSNames, ", ")), name).
		WithHint("upload the certificate for a host that it covers, or use a certificate for %s", name)
}

func checkDates(leaf *x509.Certificate, now time.Time) error {
	switch {
	case now.After(leaf.NotAfter):
		return badChain("the certificate for %s expired on %s", subject(leaf), leaf.NotAfter.UTC().Format(time.DateOnly)).WithHint("use a certificate that is currently valid")
	case now.Before(leaf.NotBefore):
		return badChain("the certificate for %s is not valid until %s", subject(leaf), leaf.NotBefore.UTC().Format("2006-01-02 15:04 MST")).
			WithHint("upload the certificate after it becomes valid. If it should already be valid, check this node's clock with timedatectl")
	}
	return nil
}

// subject returns a display name for the certificate.
func subject(c *x509.Certificate) string {
	first := ""
	if len(c.DNSNames) > 0 {
		first = c.DNSNames[0]
	}
	return errs.Clip(cmp.Or(errs.Line(first), errs.Line(c.Subject.CommonName), errs.Line(c.Subject.String()), "an unnamed host"))
}

// issuerOf returns a display name for the certificate's issuer, such as "Let's Encrypt R11".
func issuerOf(c *x509.Certificate) string {
	names := append(slices.Clone(c.Issuer.Organization), c.Issuer.CommonName)
	return errs.Clip(cmp.Or(errs.Line(strings.Join(names, " ")), errs.Line(c.Issuer.String()), "an unnamed CA"))
}
