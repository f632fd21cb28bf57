package pki

import (
	"crypto/x509"
	"slices"
	"testing"
)

// generations returns a CA and its n successors, each as it is after a round trip through its files.
func generations(t testing.TB, n int) []*CA {
	t.Helper()
	first, err := NewCA("c1")
	if err != nil {
		t.Fatal(err)
	}
	all := []*CA{first}
	for i := range n {
		next, err := all[i].Successor()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, next)
	}
	if all, err = ParseAuthorities(JoinPEM(all)); err != nil {
		t.Fatal(err)
	}
	return all
}

// Prometheus and other Go programs verify the chain this way.
func TestACopyOfAnEarlierCAVerifiesTheAPI(t *testing.T) {
	all := generations(t, maxCross)
	verifies := func(server, trusted *CA) error {
		b, err := server.Issue("n1", nil)
		if err != nil {
			t.Fatal(err)
		}
		served, err := APITLS(func() *Bundle { return b }).GetCertificate(nil)
		if err != nil {
			t.Fatal(err)
		}
		chain, err := x509.ParseCertificates(slices.Concat(served.Certificate...))
		if err != nil {
			t.Fatal(err)
		}
		o := x509.VerifyOptions{DNSName: "localhost", Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
		o.Roots.AddCert(trusted.cert)
		for _, c := range chain[1:] {
			o.Intermediates.AddCert(c)
		}
		_, err = chain[0].Verify(o)
		return err
	}
	newest := all[maxCross]
	for i, ca := range all {
		if err := verifies(newest, ca); err != nil {
			t.Errorf("a copy of generation %d: %v", i, err)
		}
	}
	if verifies(all[0], newest) == nil || verifies(newest, generations(t, 0)[0]) == nil {
		t.Error("a replaced or unrelated CA is accepted")
	}
}

func TestFingerprintOf(t *testing.T) {
	all, other := generations(t, 1), generations(t, 0)[0]
	b, err := other.Issue("n1", nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, row := range map[string]struct {
		text []byte
		want string
	}{
		"one CA":           {all[1].Cert, all[1].Fingerprint()},
		"with a successor": {slices.Concat(all[0].Cert, all[1].Cert), all[0].Fingerprint()},
		"two clusters":     {slices.Concat(all[0].Cert, other.Cert), ""},
		"a node":           {b.Cert, ""},
		"no certificate":   {[]byte("text"), ""},
	} {
		if got, ok := FingerprintOf(row.text); got != row.want || ok != (row.want != "") {
			t.Errorf("%s: got %q, %t", name, got, ok)
		}
	}
}

func FuzzFingerprintOf(f *testing.F) {
	f.Add(generations(f, 1)[1].Cert)
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, ok := FingerprintOf(text); ok != (len(got) == 64) {
			t.Errorf("got %q, %t", got, ok)
		}
	})
}
