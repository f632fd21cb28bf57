package pki

import (
	"crypto/x509"
	"os"
	"slices"
	"time"
)

// Renewal thresholds, as fractions of a certificate's lifetime. A new CA is trusted as soon as it is created, but nodes
// switch to certificates from the new CA only when the old CA is about to expire. Clients that know only the old CA thus
// keep working for as long as possible.
const (
	renewAt = 3 // renew when a third of the lifetime is left
	// A CA stops signing in the last tenth of its lifetime or on its last day, whichever is shorter.
	lastTenth = 10
	lastDay   = 24 * time.Hour
)

// lifetimeVariable is the environment variable that overrides the lifetime of all certificates, for tests.
const lifetimeVariable = "KONTIKI_TEST_CERTIFICATE_LIFETIME"

// validity returns the lifetime of new certificates.
func validity() time.Duration {
	if d, err := time.ParseDuration(os.Getenv(lifetimeVariable)); err == nil && d > 0 {
		return d
	}
	return 10 * 365 * 24 * time.Hour
}

// Span is a certificate's validity period, excluding the backdating that allows for clock skew.
type Span struct{ From, Until time.Time }

func spanOf(c *x509.Certificate) Span { return Span{c.NotBefore.Add(backdate), c.NotAfter} }

// Part returns the span's duration divided by the given number; Part(3) is a third of the span.
func (s Span) Part(of int) time.Duration { return s.Until.Sub(s.From) / time.Duration(of) }

// Left reports whether the time that remains until the end of the span is less than part.
func (s Span) Left(part time.Duration) bool { return time.Until(s.Until) < part }

// Span returns the CA's validity period.
func (ca *CA) Span() Span { return spanOf(ca.cert) }

// Due reports whether the CA should be replaced: less than a third of its lifetime is left, or it is not currently
// valid, for example because it was created with a wrong clock.
func (ca *CA) Due() bool { return !ca.checkValidity() || ca.Span().Left(ca.Span().Part(renewAt)) }

func (ca *CA) checkValidity() bool {
	now := time.Now()
	return !now.Before(ca.cert.NotBefore) && now.Before(ca.cert.NotAfter)
}

// signs reports whether the CA is valid and not about to expire.
func (ca *CA) signs() bool {
	return ca.checkValidity() && !ca.Span().Left(min(lastDay, ca.Span().Part(lastTenth)))
}

func (ca *CA) is(other *CA) bool { return ca.Fingerprint() == other.Fingerprint() }

// Latest returns the newest CA in the bundle.
func (b *Bundle) Latest() *CA {
	all := b.Authorities()
	return all[len(all)-1]
}

// Span returns the validity period of the node's certificate.
func (b *Bundle) Span() Span { return spanOf(b.leaf) }

// Wish is the desired state of a bundle; see Bundle.Renewed.
type Wish struct {
	Authorities []*CA // the cluster's CAs, newest last; they are added to those in the bundle
	// AtOnce switches to the newest CA now, instead of when the previous CA is about to expire. Alone makes the node trust
	// only the CAs in Authorities.
	AtOnce, Alone bool
	Hosts         []string // hosts that the node's certificate must be valid for
}

// Renewed returns a bundle that is one step closer to the desired state w, or b itself if nothing needs to change. It
// takes one step per call: a CA is dropped only after another CA has reissued the node's certificate.
func (b *Bundle) Renewed(w Wish) (*Bundle, error) {
	all := b.Authorities()
	for _, ca := range w.Authorities {
		if !slices.ContainsFunc(all, ca.is) {
			all = append(all, ca)
		}
	}
	wanted := all
	if w.Alone {
		wanted = w.Authorities
	}
	signer := signerOf(wanted)
	if b.CA.signs() && slices.ContainsFunc(wanted, b.CA.is) {
		signer = b.CA // never return to an older CA: other nodes may have dropped it
	}
	if w.AtOnce {
		signer = wanted[len(wanted)-1]
	}
	if !b.CA.is(signer) || !b.Covers(w.Hosts) || b.ages(signer) {
		return b.reissue(signer, all, w.Hosts)
	}
	kept := slices.DeleteFunc(slices.Clone(all), func(ca *CA) bool {
		// A clock that jumps past a CA's expiry must not delete it: the other nodes still use it. No other CA is then valid at that expiry.
		end := ca.cert.NotAfter
		expired := !time.Now().Before(end) && slices.ContainsFunc(all, func(next *CA) bool { return next.cert.NotBefore.Before(end) && end.Before(next.cert.NotAfter) })
		return !ca.is(signer) && (!slices.ContainsFunc(wanted, ca.is) || expired)
	})
	if slices.EqualFunc(kept, b.Authorities(), (*CA).is) {
		return b, nil
	}
	return newBundle(signer, kept, b.Cert, b.Key)
}

// signerOf returns the CA that should sign new certificates: the oldest CA that is valid and not about to expire, or
// else the newest CA.
func signerOf(all []*CA) *CA {
	if i := slices.IndexFunc(all, (*CA).signs); i >= 0 {
		return all[i]
	}
	return all[len(all)-1]
}

// Issue creates a bundle for a node of a cluster with the given CAs.
func Issue(all []*CA, nodeID string, hosts []string) (*Bundle, error) {
	b, err := signerOf(all).Issue(nodeID, hosts)
	if err != nil {
		return nil, err
	}
	return newBundle(b.CA, all, b.Cert, b.Key)
}

// LookEvery returns how often to check whether a certificate or CA is due for renewal.
func LookEvery() time.Duration { return min(2*time.Second, max(validity()/200, 50*time.Millisecond)) }

// revived reissues the certificate of a node that was down when the certificate expired. It succeeds only if the node
// already has a valid CA.
func revived(all []*CA, certPEM, keyPEM []byte) (*Bundle, bool) {
	signer := signerOf(all)
	leaf, err := parseCert(certPEM)
	if err != nil || !signer.checkValidity() || clusterOf(leaf) != signer.ClusterID() {
		return nil, false
	}
	hosts := leaf.DNSNames
	for _, ip := range leaf.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	b, err := (&Bundle{Key: keyPEM, leaf: leaf}).reissue(signer, all, hosts)
	return b, err == nil
}

// ages reports whether the node's certificate expires soon and a new certificate from signer would last significantly
// longer.
func (b *Bundle) ages(signer *CA) bool {
	s := b.Span()
	return s.Left(s.Part(renewAt)) && signer.until(time.Now()).Sub(s.Until) > s.Part(lastTenth)
}
