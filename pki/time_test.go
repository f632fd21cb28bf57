package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
)

// shown returns the state of a connection on which the node presents its certificate and the CA's.
func shown(t *testing.T, b *Bundle) (cs tls.ConnectionState) {
	t.Helper()
	for _, der := range b.pair.Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		cs.PeerCertificates = append(cs.PeerCertificates, cert)
	}
	return cs
}

// A machine whose clock is days behind accepts a newly issued certificate.
func TestAClockThatIsDaysBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(6 * 24 * time.Hour)
		ca := newCA(t, "c1")
		n1 := issue(t, ca, "n1")
		if begins := time.Now().Add(-6 * 24 * time.Hour); n1.leaf.NotBefore.After(begins) || ca.cert.NotBefore.After(begins) {
			t.Errorf("they are good from %s and %s, six days ago it was %s", n1.leaf.NotBefore, ca.cert.NotBefore, begins)
		}
	})
}

// A wrong clock is reported as such, not as a wrong server for a joining node or as corrupt keys. A certificate from
// another cluster is still reported as foreign.
func TestWrongClockIsReported(t *testing.T) {
	ca, other := newCA(t, "c1"), newCA(t, "c1")
	n1, n2, stranger := issue(t, ca, "n1"), issue(t, ca, "n2"), issue(t, other, "n2")
	dir := t.TempDir()
	if err := n1.Save(dir); err != nil {
		t.Fatal(err)
	}
	good, foreign := shown(t, n2), shown(t, stranger)
	synctest.Test(t, func(t *testing.T) { // the bubble's clock starts in the year 2000
		_, loaded := Load(dir)
		for what, err := range map[string]error{
			"a joiner":               PinnedTLS(ca.Fingerprint(), errStranger).VerifyConnection(good),
			"a node that asks":       n1.ClientTLS("n2", "p").VerifyConnection(good),
			"a node that is asked":   n1.ServerTLS("p").VerifyConnection(good),
			"a node that is started": loaded,
		} {
			if !strings.Contains(errs.From(err).Message, "this machine's clock reads 2000-01-01 00:00:00 UTC") || !strings.Contains(errs.From(err).Hint, "timedatectl") {
				t.Errorf("%s is told %v", what, err)
			}
		}
		if err := PinnedTLS(other.Fingerprint(), errStranger).VerifyConnection(good); !errors.Is(err, errStranger) {
			t.Errorf("of another CA: %v", err)
		}
		if err := n1.ClientTLS("n2", "p").VerifyConnection(foreign); err == nil || isValidityError(err) {
			t.Errorf("of a stranger: %v", err)
		}
	})
}

func TestAClockThatJumpsPastTheExpiryKeepsTheCA(t *testing.T) {
	settle := func(t *testing.T, b *Bundle, w Wish) *Bundle {
		for {
			next, err := b.Renewed(w)
			if err != nil {
				t.Fatal(err)
			}
			if next == b {
				return b
			}
			b = next
		}
	}
	var first, successor *CA
	var b *Bundle
	synctest.Test(t, func(t *testing.T) {
		var err error
		if first, err = NewCA("cluster"); err == nil {
			b, err = first.Issue("n1", nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(70 * 365 * 24 * time.Hour)
		if successor, err = first.Successor(); err != nil {
			t.Fatal(err)
		}
		if b = settle(t, b, Wish{Authorities: []*CA{successor}}); !b.CA.is(successor) {
			t.Fatal("the expired CA still signs")
		}
	})
	synctest.Test(t, func(t *testing.T) { // the clock is correct again
		if !settle(t, b, Wish{Authorities: []*CA{successor}}).CA.is(first) {
			t.Error("the node did not return to the cluster's CA")
		}
	})
}
