package carotate

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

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
