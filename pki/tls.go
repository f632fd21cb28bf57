package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"kontiki/errs"
)

// ServerTLS returns the server configuration for connections between nodes. It requires TLS 1.3 and a client
// certificate of any node in this cluster. protos are the ALPN protocols served; a peer that offers only others is
// rejected.
func (b *Bundle) ServerTLS(protos ...string) *tls.Config {
	cfg := b.base(protos)
	cfg.ClientAuth = tls.RequireAnyClientCert
	cfg.VerifyConnection = b.verifyPeer("", x509.ExtKeyUsageClientAuth)
	return cfg
}

// ClientTLS returns the client configuration for connections between nodes. It accepts only the node peerNodeID of this
// cluster, or any of its nodes if peerNodeID is "".
func (b *Bundle) ClientTLS(peerNodeID, proto string) *tls.Config {
	cfg := b.base([]string{proto})
	// A peer is identified by its node ID, not by its current address, so verifyPeer replaces host name verification.
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = b.verifyPeer(peerNodeID, x509.ExtKeyUsageServerAuth)
	return cfg
}

// APITLS returns the server configuration for the public API. It presents the node's certificate followed by the CA's,
// and requests no client certificate.
func (b *Bundle) APITLS() *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{*b.apiCertificate()},
		NextProtos:   []string{"h2", "http/1.1"},
	}
}

// APITLS is like Bundle.APITLS, but calls now at each handshake, so that the bundle can be replaced while the node
// runs.
func APITLS(now func() *Bundle) *tls.Config {
	cfg := now().APITLS()
	cfg.Certificates = nil
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return now().apiCertificate(), nil }
	return cfg
}

// PinnedTLS returns a client configuration for callers that have only the fingerprint of the cluster's CA, from a join token
// or a CLI context. It accepts only a server certificate signed by that CA or one of its successors. With any other server,
// the handshake fails with the error passed as stranger. If only the validity period is wrong, the handshake fails with an
// error about the validity period instead.
func PinnedTLS(caFingerprint string, stranger error) *tls.Config {
	return FollowingTLS(caFingerprint, stranger, func(string) {})
}

// FollowingTLS is like PinnedTLS, and also calls next with the fingerprint of the successor CA if the server uses one.
// next is called during the handshake, possibly more than once.
func FollowingTLS(caFingerprint string, stranger error, next func(caFingerprint string)) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // replaced by the stricter check below; there is no root to verify against yet
		VerifyConnection: func(cs tls.ConnectionState) error {
			for _, c := range cs.PeerCertificates[min(1, len(cs.PeerCertificates)):] {
				if !follows(c, caFingerprint) {
					continue
				}
				err := verify(cs.PeerCertificates[0], c, x509.ExtKeyUsageServerAuth)
				if err == nil && fingerprint(c) != caFingerprint {
					next(fingerprint(c))
				}
				if err == nil || isValidityError(err) {
					return err
				}
			}
			return stranger
		},
	}
}

// NodeID returns the peer's node ID, or "" if it presented no node certificate. It does not verify the chain; a
// configuration from ServerTLS or ClientTLS has already done so.
func NodeID(cs tls.ConnectionState) string {
	if len(cs.PeerCertificates) == 0 {
		return ""
	}
	return nodeOf(cs.PeerCertificates[0])
}

func (b *Bundle) base(protos []string) *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{b.pair},
		NextProtos:   protos,
	}
}

func (b *Bundle) verifyPeer(nodeID string, usage x509.ExtKeyUsage) func(tls.ConnectionState) error {
	return func(cs tls.ConnectionState) error {
		if len(cs.PeerCertificates) == 0 {
			return errors.New("the peer presented no certificate")
		}
		leaf := cs.PeerCertificates[0]
		if err := b.trusts(cs.PeerCertificates, usage); isValidityError(err) {
			return err
		} else if err != nil {
			return errs.New(errs.IdentityMismatch, "the peer is not a node of cluster %s: %w", b.ClusterID(), err)
		}
		if id := nodeOf(leaf); nodeID != "" && id != nodeID {
			return errs.New(errs.IdentityMismatch, "connected to node %q, expected node %q", id, nodeID)
		}
		return nil
	}
}

// trusts checks that the first certificate was signed by one of the node's CAs, or by a successor CA that is included in the
// chain. Successors are accepted because this node may have been down when they were created.
func (b *Bundle) trusts(chain []*x509.Certificate, usage x509.ExtKeyUsage) (failed error) {
	for _, ca := range b.Authorities() {
		err := verify(chain[0], ca.cert, usage)
		if err == nil {
			return nil
		}
		if failed == nil || isValidityError(err) {
			failed = err
		}
	}
	for _, c := range chain[1:] {
		for _, ca := range b.Authorities() {
			if follows(c, ca.Fingerprint()) && verify(chain[0], c, usage) == nil {
				return nil
			}
		}
	}
	return failed
}

// Signed reports whether the peer's certificate was signed by one of the node's CAs or by a successor. Use it to
// recheck open connections after a CA has been dropped.
func (b *Bundle) Signed(cs tls.ConnectionState) bool {
	return len(cs.PeerCertificates) > 0 && b.trusts(cs.PeerCertificates, x509.ExtKeyUsageAny) == nil
}

// verify checks that ca signed leaf, that both are currently valid, and that leaf names a node of the CA's cluster. It
// returns a validityError if only the validity period is wrong.
func verify(leaf, ca *x509.Certificate, usage x509.ExtKeyUsage) error {
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: time.Now()}
	_, err := leaf.Verify(options)
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired { // x509 checks the time before the signature, so verify again at a time when both certificates were valid
		now := options.CurrentTime
		if options.CurrentTime = ca.NotBefore; leaf.NotBefore.After(ca.NotBefore) {
			options.CurrentTime = leaf.NotBefore
		}
		if _, err = leaf.Verify(options); err == nil {
			return checkValidityPeriod(invalid.Cert, now)
		}
	}
	if err != nil {
		return err
	}
	if cluster := clusterOf(leaf); cluster == "" || cluster != clusterOf(ca) {
		return fmt.Errorf("certificate belongs to cluster %q, expected %q", cluster, clusterOf(ca))
	}
	if nodeOf(leaf) == "" {
		return errors.New("certificate has no node ID")
	}
	return nil
}

// validityError reports a certificate that is expired or not yet valid, but otherwise correct. It wraps an *errs.Error.
type validityError struct{ error }

func (e *validityError) Unwrap() error { return e.error }

func isValidityError(err error) bool {
	var e *validityError
	return errors.As(err, &e)
}

func checkValidityPeriod(cert *x509.Certificate, now time.Time) error {
	from, to := cert.NotBefore.UTC().Format(time.DateTime), cert.NotAfter.UTC().Format(time.DateTime)
	hint := "correct the clock on this machine, or on the machine that issued the certificate: timedatectl set-ntp true"
	if now.After(cert.NotAfter) {
		hint = "if this machine's clock is correct, the certificate expired while the node was down. Remove the node with `kontiki peers remove` and join again " +
			"under a new ID. If the clock is wrong, correct it with timedatectl set-ntp true"
	}
	return &validityError{errs.New(errs.IdentityMismatch, "the certificate %q is valid from %s to %s UTC, but this machine's clock reads %s UTC",
		cert.Subject.CommonName, from, to, now.UTC().Format(time.DateTime)).WithHint("%s", hint)}
}
