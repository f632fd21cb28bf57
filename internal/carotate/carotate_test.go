package carotate

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/pki"
)

func TestTrustEndsWithRetirementOrExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		var cas []*pki.CA
		var conns []tls.ConnectionState // of a peer with a certificate from each CA
		for range 3 {
			ca, err := pki.NewCA("cluster")
			check(err)
			peer, err := ca.Issue("n2", nil)
			check(err)
			block, _ := pem.Decode(peer.Cert)
			leaf, err := x509.ParseCertificate(block.Bytes)
			check(err)
			cas, conns = append(cas, ca), append(conns, tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
		}
		own, err := cas[1].Issue("n1", nil)
		check(err)
		before, err := pki.BundleOf(cas[:2], own.Cert, own.Key)
		check(err)
		r := New(Config{Dir: t.TempDir(), OnChange: func(*pki.Bundle) error { return nil }, Logger: slog.New(slog.DiscardHandler)}, before)

		// A node that lags behind retires one CA and adds another in one step.
		next, err := before.Renewed(pki.Wish{Authorities: cas[1:], Alone: true})
		check(err)
		check(r.adopt(next))
		if r.Trusts(conns[0]) {
			t.Error("a certificate from the retired CA is trusted")
		}
		if !r.Trusts(conns[1]) {
			t.Error("a valid certificate is not trusted")
		}
		time.Sleep(time.Until(conns[1].PeerCertificates[0].NotAfter) + time.Second)
		if r.Trusts(conns[1]) {
			t.Error("an expired certificate is trusted")
		}
	})
}

// plainSecrets stores secrets without encryption.
type plainSecrets struct{}

func (plainSecrets) SealSecret(_ context.Context, _, value string) (fsm.Sealed, error) {
	return fsm.Sealed{Key: "k1", Box: []byte(value)}, nil
}

func (plainSecrets) OpenSecret(_ context.Context, _ string, sealed fsm.Sealed) (string, error) {
	return string(sealed.Box), nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rotatorOn returns the Rotator of node n1.
func rotatorOn(t *testing.T, log *fsmtest.Log, saved *pki.Bundle) *Rotator {
	return New(Config{Node: "n1", Dir: t.TempDir(), Replica: log.FSM, Propose: log.Propose, CatchUp: func(context.Context) error { return nil },
		Secrets: plainSecrets{}, OnChange: func(*pki.Bundle) error { return nil }, Logger: slog.New(slog.DiscardHandler)}, saved)
}

// newCluster returns the log and the Rotator of a single-node cluster.
func newCluster(t *testing.T) (*fsmtest.Log, *Rotator) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	ca, err := pki.NewCA("cluster")
	must(t, err)
	bundle, err := ca.Issue("n1", nil)
	must(t, err)
	return log, rotatorOn(t, log, bundle)
}

// replaceCA replaces the CA, and returns the bundles before and after the old CA is revoked.
func replaceCA(t *testing.T, r *Rotator) (both, alone *pki.Bundle) {
	t.Helper()
	must(t, r.Replace(t.Context(), func(b fsm.Body) error { return r.commit(t.Context(), b, 0) }))
	must(t, r.renew(t.Context()))
	both = r.Bundle()
	must(t, r.rotateCA(t.Context(), 0))
	must(t, r.renew(t.Context()))
	if alone = r.Bundle(); len(alone.Authorities()) != 1 || alone.CA.Fingerprint() != r.Replica.State().Authority().Fingerprint {
		t.Fatalf("the node trusts %d CAs, and has a certificate from %s", len(alone.Authorities()), alone.CA.Fingerprint())
	}
	return both, alone
}

func TestAnOlderStateDoesNotBringBackAReplacedCA(t *testing.T) {
	log, r := newCluster(t)
	first := log.State().Index
	replaceCA(t, r)
	between := log.State().Index
	both, alone := replaceCA(t, r)
	for index := first; index <= log.State().Index; index++ {
		for _, saved := range []*pki.Bundle{both, alone} {
			restarted := rotatorOn(t, log.Until(index), saved)
			must(t, restarted.renew(t.Context()))
			if b := restarted.Bundle(); b.CA.Fingerprint() != saved.CA.Fingerprint() || len(b.Authorities()) > len(saved.Authorities()) {
				t.Errorf("at index %d, a node that trusted %d CAs trusts %d, and has a certificate from %s", index, len(saved.Authorities()), len(b.Authorities()), b.CA.Fingerprint())
			}
		}
	}

	// A cluster that continues from the older state can still replace its CA.
	if _, next := replaceCA(t, rotatorOn(t, log.Until(between), alone)); !next.CA.Follows(alone.CA.Fingerprint()) {
		t.Error("the new CA does not succeed the one in use")
	}
}

func TestNoNodeIsUpToDateUntilTheOldCAIsRevoked(t *testing.T) {
	_, r := newCluster(t)
	want := func(upToDate bool, when string) {
		t.Helper()
		if got := r.Status().Nodes[0].Newest; got != upToDate {
			t.Errorf("%s, up to date is %t", when, got)
		}
	}
	want(true, "before the replacement")
	must(t, r.Replace(t.Context(), func(b fsm.Body) error { return r.commit(t.Context(), b, 0) }))
	must(t, r.renew(t.Context()))
	want(false, "with a new certificate")
	must(t, r.rotateCA(t.Context(), 0))
	want(false, "before the node has dropped the old CA")
	must(t, r.renew(t.Context()))
	want(true, "after the revocation")
}
