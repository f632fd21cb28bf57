package postgrestest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"kontiki/internal/mirror/pgserver"
)

// TLSServer is a server that also accepts TLS-only TCP connections on two random loopback addresses.
type TLSServer struct {
	*Server
	Addresses [2]string
}

// StartTLS starts a TLSServer whose certificate is valid for its first address.
func StartTLS(t testing.TB, ca *Authority) *TLSServer {
	t.Helper()
	net := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	s := &TLSServer{Addresses: [2]string{net + "1", net + "2"}}
	s.Server = Start(t, Options{Settings: []string{"listen_addresses=" + s.Addresses[0] + "," + s.Addresses[1]}})
	cert, key := ca.Certify(s.Addresses[0])
	s.put(t, "cert.pem", cert)
	s.put(t, "key.pem", key)
	s.put(t, "pg_hba.conf", []byte("local all all trust\nhostssl all all 127.0.0.0/8 trust\n"))
	for _, set := range []string{"ssl_cert_file = 'cert.pem'", "ssl_key_file = 'key.pem'", "ssl = on"} {
		if _, err := s.Query("postgres", "ALTER SYSTEM SET "+set); err != nil {
			t.Fatal(err)
		}
	}
	s.Stop()
	s.Restart(t)
	return s
}

// put writes a file in the data directory, owned by the server's user.
func (s *Server) put(t testing.TB, name string, content []byte) {
	t.Helper()
	path := filepath.Join(s.Data(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(s.Data())
	if err != nil {
		t.Fatal(err)
	}
	owner := info.Sys().(*syscall.Stat_t)
	if err := os.Chown(path, int(owner.Uid), int(owner.Gid)); err != nil {
		t.Fatal(err)
	}
}

// DSNOver returns the connection string for TCP, with the given libpq TLS options.
func (d *Database) DSNOver(address, tls string) string {
	return fmt.Sprintf("host=%s port=5432 user=%s dbname=%s %s", address, pgserver.Superuser, d.Name, tls)
}
