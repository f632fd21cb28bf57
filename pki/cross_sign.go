package pki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"slices"
)

// Programs such as HAProxy verify the API against a copy of ca.crt, and do not understand the succession extension. For
// these programs, each CA also signs an ordinary certificate for its successor's key, called a cross-certificate, which the
// API sends in its chain. This gives the old key no additional trust: nodes ignore cross-certificates, and a program with an
// old copy of ca.crt trusts the old key anyway.

// pemCross is the PEM block type of a cross-certificate in a CA's key file. Every version of Kontiki stores and replicates
// that file unchanged.
const pemCross = "KONTIKI CROSS CERTIFICATE"

// maxCross is the maximum number of CA rotations after which an old copy of ca.crt can still verify the API.
const maxCross = 8

// crossSign returns the cross-certificates for the successor next, as PEM.
func (ca *CA) crossSign(next *CA) (out []byte, err error) {
	template := *next.cert
	if template.SerialNumber, err = newSerial(); err != nil {
		return nil, err
	}
	// All CAs of a cluster have the same subject, so only the key ID distinguishes this certificate from a self-signed one.
	template.AuthorityKeyId = ca.cert.SubjectKeyId
	der, err := x509.CreateCertificate(rand.Reader, &template, ca.cert, next.cert.PublicKey, ca.key)
	if err != nil {
		return nil, err
	}
	for _, c := range append([][]byte{der}, ca.cross[:min(len(ca.cross), maxCross-1)]...) {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: pemCross, Bytes: c})...)
	}
	return out, nil
}

func crossCertificates(keyPEM []byte) (out [][]byte) {
	for block, rest := pem.Decode(keyPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == pemCross {
			out = append(out, block.Bytes)
		}
	}
	return out
}

// apiCertificate returns the API's certificate chain. The self-signed CA comes last, because OpenSSL follows the first issuer it finds.
func (b *Bundle) apiCertificate() *tls.Certificate {
	pair := b.pair
	if len(pair.Certificate) > 0 {
		pair.Certificate = slices.Concat(pair.Certificate[:1], b.CA.cross, pair.Certificate[1:])
	}
	return &pair
}

// FingerprintOf returns the fingerprint of the oldest CA in a copy of ca.crt. ok is true only if every certificate in
// certPEM is a CA of a Kontiki cluster, and each later CA is a successor of the first.
func FingerprintOf(certPEM []byte) (first string, ok bool) {
	for _, part := range split(certPEM, pemCert) {
		c, err := parseCert(part)
		if err != nil || !c.IsCA || clusterOf(c) == "" {
			return "", false
		}
		if first == "" {
			first = fingerprint(c)
		}
		if !follows(c, first) {
			return "", false
		}
	}
	return first, first != ""
}
