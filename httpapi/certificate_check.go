package httpapi

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// Limits on an uploaded certificate.
const (
	maxInChain   = 10
	maxCertHosts = 100
	maxChain     = 64 << 10 // bytes of PEM
)

func badChain(format string, args ...any) *errs.Error {
	return errs.New(errs.Invalid, format, args...).WithField("chain")
}

func badKey(format string, args ...any) *errs.Error {
	return errs.New(errs.Invalid, format, args...).WithField("key")
}

// checkCertificate returns an error if browsers would reject the certificate at the time now. Otherwise it returns the
// normalized values: a chain of certificates only, and the key as PKCS #8. roots are the CAs that this node trusts.
func checkCertificate(name string, in api.CertificateSet, roots *x509.CertPool, now time.Time) (made fsm.Issued, key string, err error) {
	chain, err := readChain(in.Chain)
	if err != nil {
		return made, "", err
	}
	private, err := readKey(in.Key)
	if err != nil {
		return made, "", err
	}
	if err := cmp.Or(checkKey(chain, private), checkOrder(chain), checkHost(name, chain[0]), checkDates(chain[0], now), checkTrust(chain, roots, now)); err != nil {
		return made, "", err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return made, "", badKey("the private key cannot be stored: %w", err)
	}
	leaf := chain[0]
	made = fsm.Issued{Issuer: issuerOf(leaf), NotBefore: fsm.Time(leaf.NotBefore.UnixMilli()), NotAfter: fsm.Time(leaf.NotAfter.UnixMilli())}
	for _, c := range chain {
		made.Chain = append(made.Chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	for _, h := range leaf.DNSNames {
		if h = strings.ToLower(h); fsm.CheckCertificateName(h) == nil && !slices.Contains(made.Hosts, h) {
			made.Hosts = append(made.Hosts, h)
		}
	}
	if len(made.Hosts) > maxCertHosts || len(made.Chain) > maxChain {
		return made, "", badChain("the certificate for %s is too large: %d hosts, %d bytes", name, len(made.Hosts), len(made.Chain)).
			WithHint("use a certificate with at most %d hosts and %d bytes", maxCertHosts, maxChain)
	}
	return made, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded})), nil
}

// readChain returns the certificates in PEM text. Other blocks, such as keys, are ignored.
func readChain(text string) ([]*x509.Certificate, error) {
	var chain []*x509.Certificate
	for rest := []byte(text); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, badChain("cannot parse certificate %d in the chain: %w", len(chain)+1, err).WithHint("download the file from your CA again")
		}
		if chain = append(chain, c); len(chain) > maxInChain {
			return nil, badChain("the chain has more than %d certificates", maxInChain).WithHint("include only the host's certificate and its intermediates")
		}
	}
	if len(chain) == 0 {
		return nil, badChain("the chain contains no certificate").
			WithHint("use a PEM file that contains -----BEGIN CERTIFICATE-----; to convert from DER: openssl x509 -inform der -in <file> -out cert.pem")
	}
	return chain, nil
}

// readKey returns the private key in PEM text.
func readKey(text string) (crypto.Signer, error) {
	for rest := []byte(text); ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return nil, badKey("the key file contains no private key").WithHint("use a PEM file that contains a line such as -----BEGIN PRIVATE KEY-----")
		}
		switch {
		case block.Type == "OPENSSH PRIVATE KEY":
			return nil, badKey("the private key is an SSH key").WithHint("use the key that the certificate was requested with")
		case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
			return nil, badKey("the private key is encrypted with a password").WithHint("decrypt it first (the cluster stores it encrypted): openssl pkey -in <file> -out key.pem")
		case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
			continue // skip blocks that hold parameters or a certificate
		}
		for _, parse := range []func([]byte) (any, error){x509.ParsePKCS8PrivateKey,
			func(der []byte) (any, error) { return x509.ParsePKCS1PrivateKey(der) }, func(der []byte) (any, error) { return x509.ParseECPrivateKey(der) }} {
			if key, err := parse(block.Bytes); err == nil {
				if signer, ok := key.(crypto.Signer); ok {
					return signer, nil
				}
			}
		}
		return nil, badKey("cannot parse the private key").WithHint("use an RSA, ECDSA or Ed25519 key in PEM format")
	}
}

// checkKey checks that the key matches the first certificate in the chain.
func checkKey(chain []*x509.Certificate, key crypto.Signer) error {
	public, _ := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	at := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return public != nil && public.Equal(c.PublicKey) })
	switch {
	case at < 0:
		return badKey("the private key does not match the certificate for %s", subject(chain[0])).WithHint("use the key that this certificate was requested with")
	case at > 0:
		return badChain("the chain is in the wrong order: the certificate for %s is at position %d", subject(chain[at]), at+1).WithHint("%s", orderHint)
	}
	return nil
}

const orderHint = "put the host's certificate first, then the one that issued it, and so on"

// checkOrder checks that each certificate is signed by the next one.
func checkOrder(chain []*x509.Certificate) error {
	for i, c := range chain[:len(chain)-1] {
		if c.CheckSignatureFrom(chain[i+1]) == nil {
			continue
		}
		if slices.ContainsFunc(chain, func(other *x509.Certificate) bool { return other != c && c.CheckSignatureFrom(other) == nil }) {
			return badChain("the chain is in the wrong order: %s follows %s but did not issue it", subject(chain[i+1]), subject(c)).WithHint("%s", orderHint)
		}
		return badChain("the chain has a gap: %s was issued by %s but is followed by %s", subject(c), issuerOf(c), subject(chain[i+1])).
			WithHint("insert the certificate of %s, or use the full-chain file from your CA", issuerOf(c))
	}
	return nil
}

func checkHost(name string, leaf *x509.Certificate) error {
	switch {
	case leaf.VerifyHostname(name) == nil:
		return nil
	case len(leaf.DNSNames) == 0:
		return badChain("the certificate has no DNS name in subjectAltName, which browsers require").WithHint("request a certificate with %s in subjectAltName", name)
	}
	return badChain("the certificate is valid for %s, not for %s", errs.Line(strings.Join(leaf.DNSNames, ", ")), name).
		WithHint("store it under one of its own hosts, or use a certificate for %s", name)
}

func checkDates(leaf *x509.Certificate, now time.Time) error {
	switch {
	case now.After(leaf.NotAfter):
		return badChain("the certificate for %s expired on %s", subject(leaf), leaf.NotAfter.UTC().Format(time.DateOnly)).WithHint("use a certificate that is currently valid")
	case now.Before(leaf.NotBefore):
		return badChain("the certificate for %s is not valid until %s", subject(leaf), leaf.NotBefore.UTC().Format("2006-01-02 15:04 MST")).
			WithHint("upload it after that time; if that time has passed, check this node's clock: timedatectl")
	}
	return nil
}

// checkTrust verifies the chain against the node's trusted CAs, or against a self-signed root at the end of the chain.
// If there is neither, the chain is accepted unverified.
func checkTrust(chain []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	last := chain[len(chain)-1]
	own := last.CheckSignature(last.SignatureAlgorithm, last.RawTBSCertificate, last.Signature) == nil
	if roots.Equal(x509.NewCertPool()) && !own {
		return nil
	}
	roots = roots.Clone()
	if own {
		roots.AddCert(last)
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now})
	var invalid x509.CertificateInvalidError
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return badChain("an intermediate certificate is missing: %s was issued by %s, which is neither in the chain nor a CA that this node trusts", subject(last), issuerOf(last)).
			WithHint("append the certificate of %s, or use the full-chain file from your CA; for a private CA, append its root certificate", issuerOf(last))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return badChain("the certificate of %s in the chain has expired or is not yet valid: %w", subject(invalid.Cert), err).WithHint("download the current chain from your CA")
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return badChain("the certificate for %s is not a server certificate", subject(chain[0])).WithHint("request one with the extended key usage serverAuth")
	}
	return badChain("browsers would reject the certificate for %s: %w", subject(chain[0]), err).WithHint("request a new certificate from your CA")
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
