// Package acmetest gives tests of certificates what they need on loopback: a certificate authority that validates, and DNS servers.
package acmetest

import (
	"crypto/x509"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/loopback"
	"kontiki/internal/certs/testca"
)

// Options say how an authority works; its program is found by Start.
type Options = testca.Options

// Authority is one that ends with its test.
type Authority struct{ *testca.Authority }

// pebble builds Pebble as go.mod has it, once per run, and gives its path.
var pebble = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("go", "tool", "-n", "pebble").Output()
	return strings.TrimSpace(string(out)), err
})

// Start runs an authority until the test ends.
func Start(t testing.TB, o Options) *Authority {
	t.Helper()
	var err error
	if o.Program, err = pebble(); err != nil {
		t.Fatalf("build pebble: %v", err)
	}
	ca, err := testca.New(t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ca.Stop()
		if t.Failed() {
			log, _ := os.ReadFile(ca.Path("log")) // for people who look into the failure
			t.Logf("the authority's log ends with:\n%s", log[max(0, len(log)-4000):])
		}
	})
	return &Authority{ca}
}

// Run starts the authority, again after Stop: it has forgotten its accounts then.
func (a *Authority) Run(t testing.TB) {
	t.Helper()
	if err := a.Authority.Run(); err != nil {
		t.Fatal(err)
	}
}

// Log gives what the authority has written.
func (a *Authority) Log(t testing.TB) string {
	t.Helper()
	log, err := a.Authority.Log()
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// Roots gives whom to trust for the certificates that the authority issues.
func (a *Authority) Roots(t testing.TB) *x509.CertPool {
	t.Helper()
	roots, err := a.Authority.Roots()
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(roots)
	return pool
}

// SelfSigned makes a certificate for hosts and 127.0.0.1, with its key, both in PEM.
func SelfSigned(t testing.TB, lifetime time.Duration, hosts ...string) (cert, key string) {
	t.Helper()
	cert, key, err := testca.SelfSigned(lifetime, hosts...)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

// Address gives a host:port on loopback that nobody listens on.
func Address(t testing.TB) string {
	t.Helper()
	addr, err := loopback.Address()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Port gives a port that nobody listens on.
func Port(t testing.TB) int {
	t.Helper()
	_, text, _ := strings.Cut(Address(t), ":")
	port, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return port
}
