package acmetest

import (
	"testing"

	"kontiki/internal/certs/testca"
)

// DNS is a test DNS server that answers queries for any domain.
type DNS = testca.DNS

// StartDNS runs a DNS server until the test ends.
func StartDNS(t testing.TB) *DNS {
	t.Helper()
	d, err := testca.ServeDNS()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() }) // it may be closed already
	return d
}
