package access

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/internal/certs/acmetest"
	"kontiki/systemtest/harness"
)

// agree requests a host's page at an address with common HTTPS clients, including Chromium in a full run. They trust
// only the CA's root, so the chain must be complete.
func agree(t *testing.T, addr, host string, ca *acmetest.Authority) {
	t.Helper()
	roots, err := ca.Authority.Roots()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "roots.pem")
	if err := os.WriteFile(file, roots, 0o600); err != nil {
		t.Fatal(err)
	}
	says := func(want, program string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = append(os.Environ(), "HOME="+dir)
		if out, err := cmd.Output(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v\n%s", program, err, out)
		}
	}
	says("Verification: OK", "openssl", "s_client", "-connect", addr, "-servername", host, "-verify_hostname", host, "-verify_return_error", "-CAfile", file)
	says("hello", "curl", "-fsS", "--max-time", "60", "--cacert", file, "--connect-to", host+":443:"+addr, "https://"+host+"/")
	if !harness.FullRun() {
		return
	}
	store := filepath.Join(dir, ".pki", "nssdb")
	if err := os.MkdirAll(store, 0o700); err != nil {
		t.Fatal(err)
	}
	says("", "certutil", "-d", "sql:"+store, "-N", "--empty-password")
	says("", "certutil", "-d", "sql:"+store, "-A", "-t", "C,,", "-n", "test", "-i", file)
	ip, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	says("hello", os.Getenv("KONTIKI_CHROMIUM"), "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--user-data-dir="+filepath.Join(dir, "profile"),
		"--host-resolver-rules=MAP "+host+" "+ip, "--dump-dom", "https://"+host+":"+port+"/")
}
