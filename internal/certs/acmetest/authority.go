// Package acmetest provides certificate tests with a validating CA and DNS servers on loopback.
package acmetest

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/internal/base/loopback"
	"kontiki/internal/base/testtier"
	"kontiki/internal/certs/testca"
)

// Options configure the CA. Start fills in Program.
type Options = testca.Options

// Authority is a CA that stops when its test ends.
type Authority struct{ *testca.Authority }

// pebble builds the Pebble version in go.mod once per test run and returns its path.
var pebble = sync.OnceValues(func() (string, error) {
	var messages strings.Builder
	cmd := exec.Command("go", "tool", "-n", "pebble")
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w\n%s", err, messages.String())
	}
	return strings.TrimSpace(string(out)), nil
})

// Build builds Pebble and returns its path. The first build downloads modules, so a test that runs in a network
// namespace must call Build before it enters the namespace.
func Build(t testing.TB) string {
	t.Helper()
	testtier.Slow(t)
	path, err := pebble()
	if err != nil {
		t.Fatalf("build pebble: %v", err)
	}
	return path
}

// Start runs a CA until the test ends.
func Start(t testing.TB, o Options) *Authority {
	t.Helper()
	o.Program = Build(t)
	ca, err := testca.New(t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ca.Stop()
		if t.Failed() {
			log, _ := os.ReadFile(ca.Path("log")) // only for diagnostics
			t.Logf("the authority's log ends with:\n%s", log[max(0, len(log)-4000):])
		}
	})
	return &Authority{ca}
}

// Run restarts the CA after Stop. It loses its accounts.
func (a *Authority) Run(t testing.TB) {
	t.Helper()
	if err := a.Authority.Run(); err != nil {
		t.Fatal(err)
	}
}

// Log returns the CA's log.
func (a *Authority) Log(t testing.TB) string {
	t.Helper()
	log, err := a.Authority.Log()
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// Roots returns the roots of the certificates that the CA issues.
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

// SelfSigned creates a certificate for hosts and 127.0.0.1 and returns it with its key, both as PEM.
func SelfSigned(t testing.TB, lifetime time.Duration, hosts ...string) (cert, key string) {
	t.Helper()
	cert, key, err := testca.SelfSigned(lifetime, hosts...)
	if err != nil {
		t.Fatal(err)
	}
	return cert, key
}

// Address returns a free host:port on loopback.
func Address(t testing.TB) string {
	t.Helper()
	addr, err := loopback.Address()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Port returns a free port.
func Port(t testing.TB) int {
	t.Helper()
	_, text, _ := strings.Cut(Address(t), ":")
	port, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return port
}
