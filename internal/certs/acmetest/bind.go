package acmetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"kontiki/internal/base/testtier"
)

// The name and base64 secret of the TSIG key that may update the test zone.
const (
	BindKey    = "kontiki"
	BindSecret = "c2VjcmV0IG9mIGEgdGVzdCB3aGljaCBub2JvZHkgaGFzIHRvIGtub3c="
)

// StartBind runs BIND until the test ends, with a zone that BindKey may update, and returns its host:port. records
// are additional lines of the zone file. The zone's NS record does not resolve, because BIND does not listen on port 53.
func StartBind(t testing.TB, zone string, records ...string) string {
	t.Helper()
	testtier.Slow(t)
	program, err := exec.LookPath("named")
	if err != nil {
		if program = "/usr/sbin/named"; !exists(program) {
			t.Fatal("named (BIND) not found: run scripts/setup bind")
		}
	}
	dir, addr := t.TempDir(), Address(t)
	_, port, _ := strings.Cut(addr, ":")
	files := map[string]string{
		"zone": fmt.Sprintf("$TTL 1\n@ IN SOA ns.%[1]s. admin.%[1]s. 1 60 60 600 1\n@ IN NS ns.invalid.\n%[2]s\n", zone, strings.Join(records, "\n")),
		"named.conf": fmt.Sprintf(`options { directory %[1]q; listen-on port %[2]s { 127.0.0.1; }; listen-on-v6 { none; }; recursion no; pid-file none;
  session-keyfile none; dnssec-validation no; notify no; allow-transfer { none; }; };
controls { };
key %[3]q { algorithm hmac-sha256; secret %[4]q; };
zone %[5]q { type primary; file "zone"; update-policy { grant %[3]s zonesub TXT; }; };
`, dir, port, BindKey, BindSecret, zone),
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(program, "-g", "-n", "1", "-c", filepath.Join(dir, "named.conf"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatalf("start named: %v", err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()
	})
	q := new(dns.Msg)
	q.SetQuestion(dns.Fqdn(zone), dns.TypeSOA)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		if answer, err := dns.Exchange(q, addr); err == nil && answer.Authoritative {
			return addr
		}
		if time.Now().After(deadline) {
			text, _ := os.ReadFile(log.Name()) // only for diagnostics
			t.Fatalf("named is not responding:\n%s", text)
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
