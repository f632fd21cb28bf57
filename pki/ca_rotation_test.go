package pki

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

const year = 365 * 24 * time.Hour

func successor(t *testing.T, ca *CA) *CA {
	t.Helper()
	next, err := ca.Successor()
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func renewed(t *testing.T, b *Bundle, w Wish) *Bundle {
	t.Helper()
	next, err := b.Renewed(w)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// A cluster runs for forty years. One node is always up, another is down for a while, and a client context has only the
// first CA's fingerprint.
func TestCASuccession(t *testing.T) {
	testtier.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		first := newCA(t, "c1")
		fingerprints, err := first.DeriveKey("request fingerprints")
		if err != nil {
			t.Fatal(err)
		}
		n1, n2 := issue(t, first, "n1"), issue(t, first, "n2")
		var made []*CA
		pinned, replaced := "", 0
		for day := range 40 * 365 {
			time.Sleep(24 * time.Hour)
			if latest := n1.Latest(); latest.Due() {
				made = append(made, successor(t, latest))
			}
			for { // until nothing is due
				next := renewed(t, n1, Wish{Authorities: made})
				if next == n1 {
					break
				}
				if !next.CA.is(n1.CA) {
					replaced++
				}
				n1 = next
			}
			if day%30 != 0 {
				continue
			}
			if err := PinnedTLS(first.Fingerprint(), errStranger).VerifyConnection(shown(t, n1)); err != nil {
				t.Fatalf("after %d days a context with the first fingerprint is told %v", day, err)
			}
			next := FollowingTLS(first.Fingerprint(), errStranger, func(f string) { pinned = f })
			if err := next.VerifyConnection(shown(t, n1)); err != nil || !n1.CA.is(first) && pinned != n1.CA.Fingerprint() {
				t.Fatalf("after %d days a context learns %q: %v", day, pinned, err)
			}
			if err := n2.ClientTLS("n1", "p").VerifyConnection(shown(t, n1)); err != nil {
				t.Fatalf("after %d days a node that was down all the time does not know n1: %v", day, err)
			}
			known := n1.ServerTLS("p").VerifyConnection(shown(t, n2))
			if in := time.Now().Before(first.Span().Until); in != (known == nil) {
				t.Fatalf("after %d days n1 says of it: %v", day, known)
			}
			if in := time.Now().Add(48 * time.Hour).Before(first.Span().Until); in != n1.CA.is(first) && in {
				t.Fatalf("after %d days the first authority is not used any more", day)
			}
		}
		if replaced < 4 || len(n1.Authorities()) > 2 {
			t.Errorf("%d authorities were used, %d are trusted", replaced, len(n1.Authorities()))
		}
		if last, err := n1.CA.DeriveKey("request fingerprints"); err != nil || !bytes.Equal(last, fingerprints) {
			t.Errorf("requests have other fingerprints: %v", err)
		}
	})
}

// In an immediate CA replacement, the old CA first stops signing and is then no longer trusted.
func TestCAIsRetired(t *testing.T) {
	old := newCA(t, "c1")
	next := successor(t, old)
	n1, thief := issue(t, old, "n1"), issue(t, old, "n2")
	n1 = renewed(t, n1, Wish{Authorities: []*CA{next}, AtOnce: true})
	if !n1.CA.is(next) || len(n1.Authorities()) != 2 || n1.ServerTLS("p").VerifyConnection(shown(t, thief)) != nil {
		t.Fatal("the next authority is not used, or the old one not trusted")
	}
	if again := renewed(t, n1, Wish{}); again != n1 {
		t.Error("a node that starts again, and does not know yet what was wanted, goes back to the old authority")
	}
	n1 = renewed(t, n1, Wish{Authorities: []*CA{next}, AtOnce: true, Alone: true})
	if len(n1.Authorities()) != 1 || n1.ServerTLS("p").VerifyConnection(shown(t, thief)) == nil || n1.Signed(shown(t, thief)) {
		t.Error("the old authority is trusted")
	}
	if again := renewed(t, n1, Wish{Authorities: []*CA{next}, AtOnce: true, Alone: true}); again != n1 {
		t.Error("there is no end to it")
	}
}

func TestCACannotDeclareItselfASuccessor(t *testing.T) {
	ca, other := newCA(t, "c1"), newCA(t, "c1")
	forged := successor(t, other)
	n1 := issue(t, forged, "n1")
	if err := PinnedTLS(ca.Fingerprint(), errStranger).VerifyConnection(shown(t, n1)); !errors.Is(err, errStranger) {
		t.Errorf("a successor of another authority: %v", err)
	}
	if issue(t, ca, "n2").ClientTLS("n1", "p").VerifyConnection(shown(t, n1)) == nil {
		t.Error("a node takes it for its own")
	}
}

// The CA files are written one at a time, and the bundle is valid after each write.
func TestBundleStaysConsistentWhileSaved(t *testing.T) {
	a := newCA(t, "c1")
	b := successor(t, a)
	n1 := issue(t, a, "n1")
	both, keys := JoinPEM([]*CA{a, b})
	for name, c := range map[string][2][]byte{"certificates first": {both, a.Key}, "keys first": {a.Cert, keys}, "both": {both, keys}} {
		all, err := ParseAuthorities(c[0], c[1])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := BundleOf(all, n1.Cert, n1.Key); err != nil || !got.CA.is(a) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := ParseAuthorities(b.Cert, a.Key); errs.CodeOf(err) != errs.IdentityMismatch {
		t.Errorf("a key of another one: %v", err)
	}
}

// A node was down when the CA expired, but had already received the next one.
func TestNodeReturnsAfterItsCertificateExpired(t *testing.T) {
	dir, late := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		first := newCA(t, "c1")
		next := func() *CA { time.Sleep(8 * year); return successor(t, first) }()
		n1 := renewed(t, issue(t, first, "n1"), Wish{Authorities: []*CA{next}})
		if err := errors.Join(n1.Save(dir), issue(t, first, "n2").Save(late)); err != nil || !n1.CA.is(first) {
			t.Fatal(err)
		}
		time.Sleep(3 * year)
		for range 2 {
			if b, err := Load(dir); err != nil || !b.CA.is(next) || !b.Covers([]string{"10.0.0.7"}) {
				t.Fatalf("it has %+v, %v", b, err)
			}
		}
		if _, err := Load(late); !isValidityError(err) || !strings.Contains(errs.From(err).Hint, "kontiki peers remove") {
			t.Errorf("who has heard of none is told %v", err)
		}
	})
}
