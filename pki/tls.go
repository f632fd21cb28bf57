package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"time"

	"kontiki/errs"
)

// ServerTLS gives the accepting end of a connection between nodes: TLS 1.3, with a client certificate of any node of
// this cluster. protos are the ALPN protocols that are served; a peer that offers none of them is refused.
func (b *Bundle) ServerTLS(protos ...string) *tls.Config {
	cfg := b.base(protos)
	cfg.ClientAuth = tls.RequireAnyClientCert
	cfg.VerifyConnection = b.verifyPeer("", x509.ExtKeyUsageClientAuth)
	return cfg
}

// ClientTLS gives the dialling end: it refuses a server that is not the node peerNodeID of this cluster; "" accepts
// any node of it.
func (b *Bundle) ClientTLS(peerNodeID, proto string) *tls.Config {
	cfg := b.base([]string{proto})
	// A peer is known by its node ID, not by the address it happens to have today, so the chain is verified by
	// verifyPeer instead of against a host name.
	cfg.InsecureSkipVerify = true
	cfg.VerifyConnection = b.verifyPeer(peerNodeID, x509.ExtKeyUsageServerAuth)
	return cfg
}

// APITLS gives the public API's listener: the node's certificate with the CA's behind it, no client certificate.
func (b *Bundle) APITLS() *tls.Config {
	return &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{*b.apiCertificate()},
		NextProtos:   []string{"h2", "http/1.1"},
	}
}

// APITLS is Bundle.APITLS for a bundle that is replaced while the node runs.
func APITLS(now func() *Bundle) *tls.Config {
	cfg := now().APITLS()
	cfg.Certificates = nil
	cfg.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return now().apiCertificate(), nil }
	return cfg
}

// PinnedTLS gives the dialling end of who has nothing but the fingerprint of the cluster's CA, from a join token or a context:
// it accepts only a chain whose CA has that fingerprint, or came after the one that has it, and whose leaf that CA signed for a server.
// With any other server the handshake fails with the error stranger; when only the time is wrong, it says so.
func PinnedTLS(caFingerprint string, stranger error) *tls.Config {
	return FollowingTLS(caFingerprint, stranger, func(string) {})
}

// FollowingTLS is PinnedTLS that tells the fingerprint of the CA that came after. It is told in the handshake, once or more.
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
				if err == nil || isUntimely(err) {
					return err
				}
			}
			return stranger
		},
	}
}

// NodeID gives the ID of the node at the other end, "" when it showed no certificate of a node. The chain has been
// verified by the connection's configuration when that came from ServerTLS or ClientTLS.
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
			return errors.New("the peer shows no certificate")
		}
		leaf := cs.PeerCertificates[0]
		if err := b.trusts(cs.PeerCertificates, usage); isUntimely(err) {
			return err
		} else if err != nil {
			return errs.New(errs.IdentityMismatch, "the peer is not a node of cluster %s: %w", b.ClusterID(), err)
		}
		if id := nodeOf(leaf); nodeID != "" && id != nodeID {
			return errs.New(errs.IdentityMismatch, "reached node %q where node %q was meant", id, nodeID)
		}
		return nil
	}
}

// trusts checks that one of the node's authorities signed the first certificate, or one that came after them and is shown with it: this
// node may have been down when that was made.
func (b *Bundle) trusts(chain []*x509.Certificate, usage x509.ExtKeyUsage) (failed error) {
	for _, ca := range b.Authorities() {
		err := verify(chain[0], ca.cert, usage)
		if err == nil {
			return nil
		}
		if failed == nil || isUntimely(err) {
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

// Signed reports whether one of the node's authorities, or one that came after them, has signed what the other end of a connection showed.
// It is asked when the node has given up an authority since.
func (b *Bundle) Signed(cs tls.ConnectionState) bool {
	return len(cs.PeerCertificates) > 0 && b.trusts(cs.PeerCertificates, x509.ExtKeyUsageAny) == nil
}

// verify checks that ca signed leaf, that both are in time, and that leaf names a node of the CA's cluster. When only the time
// is wrong the error is an untimelyError.
func verify(leaf, ca *x509.Certificate, usage x509.ExtKeyUsage) error {
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: time.Now()}
	_, err := leaf.Verify(options)
	var invalid x509.CertificateInvalidError
	if errors.As(err, &invalid) && invalid.Reason == x509.Expired { // that is looked at before the signature
		now := options.CurrentTime
		if options.CurrentTime = ca.NotBefore; leaf.NotBefore.After(ca.NotBefore) {
			options.CurrentTime = leaf.NotBefore
		}
		if _, err = leaf.Verify(options); err == nil {
			return untimely(invalid.Cert, now)
		}
	}
	if err != nil {
		return err
	}
	if cluster := clusterOf(leaf); cluster == "" || cluster != clusterOf(ca) {
		return fmt.Errorf("certificate is of cluster %q, not of %q", cluster, clusterOf(ca))
	}
	if nodeOf(leaf) == "" {
		return errors.New("certificate names no node")
	}
	return nil
}

// untimelyError says that a certificate is all right but for the time. It wraps an error of the table.
type untimelyError struct{ error }

func (e *untimelyError) Unwrap() error { return e.error }

func isUntimely(err error) bool {
	var e *untimelyError
	return errors.As(err, &e)
}

func untimely(cert *x509.Certificate, now time.Time) error {
	from, to := cert.NotBefore.UTC().Format(time.DateTime), cert.NotAfter.UTC().Format(time.DateTime)
	hint := "set the clock of this machine, or that of the machine that made the certificate: timedatectl set-ntp true"
	if now.After(cert.NotAfter) {
		hint = "if the clock of this machine is right, its node was down for too long: remove it with `kontiki peers remove` and join again " +
			"under a new ID; else set the clock: timedatectl set-ntp true"
	}
	return &untimelyError{errs.New(errs.IdentityMismatch, "the certificate %q is good from %s to %s UTC, and the clock of this machine says %s UTC",
		cert.Subject.CommonName, from, to, now.UTC().Format(time.DateTime)).WithHint("%s", hint)}
}

const (
	tokenVersion = "kj1"
	hexDigits    = "0123456789abcdef"
)

// FormatJoinToken gives what `kontiki token join` shows: kj1.<fingerprint>.<secret>.
func FormatJoinToken(caFingerprint, secret string) string {
	return tokenVersion + "." + caFingerprint + "." + secret
}

// ParseJoinToken takes such a token apart; errors are of code JoinToken and never repeat the token.
func ParseJoinToken(token string) (caFingerprint, secret string, err error) {
	parts := strings.Split(strings.TrimSpace(token), ".")
	if len(parts) != 3 || parts[0] != tokenVersion {
		return "", "", badToken("it does not have the form kj1.<fingerprint>.<secret>")
	}
	if len(parts[1]) != 64 || strings.Trim(parts[1], hexDigits) != "" {
		return "", "", badToken("its fingerprint is not 64 hex digits")
	}
	if parts[2] == "" {
		return "", "", badToken("its secret is missing")
	}
	return parts[1], parts[2], nil
}

func badToken(why string) error {
	return errs.New(errs.JoinToken, "this is not a join token: %s", why).WithField("token").
		WithHint("copy the whole line that `kontiki token join` prints on a node of the cluster")
}
