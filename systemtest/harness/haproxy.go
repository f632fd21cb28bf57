package harness

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// BackendIn returns the HAProxy backend from an operations guide.
func BackendIn(t *testing.T, guide []byte) string {
	t.Helper()
	found := regexp.MustCompile("(?s)\n(backend users\n.*?)```").FindSubmatch(guide)
	if found == nil {
		t.Fatal("the operations guide has no HAProxy backend")
	}
	return string(found[1])
}

// HAProxy is a running HAProxy. Its frontend is at the ingress address, and its stats socket at the API address.
type HAProxy struct {
	Ports
	Stop func()
}

// StartHAProxy starts HAProxy with the nodes as the servers of the backend, and waits until their health checks pass.
func StartHAProxy(t *testing.T, backend, caFile string, nodes ...*Node) HAProxy {
	t.Helper()
	program := cmp.Or(os.Getenv("KONTIKI_HAPROXY"), "haproxy")
	if _, err := exec.LookPath(program); err != nil {
		found, _ := filepath.Glob("/var/tmp/kontiki-setup-*/haproxy/usr/sbin/haproxy")
		if len(found) == 0 {
			t.Fatal(`HAProxy is missing: eval "$(scripts/setup haproxy)"`)
		}
		program = found[0]
	}
	dir, ports := t.TempDir(), FreePorts(t)
	backend = regexp.MustCompile(`(?m)^  server n\d .*\n`).ReplaceAllString(backend, "")
	backend = strings.ReplaceAll(backend, "/etc/haproxy/kontiki-ca.crt", caFile)
	for _, n := range nodes {
		_, apiPort, _ := net.SplitHostPort(n.APIAddr)
		backend += fmt.Sprintf("  server %s %s port %s\n", n.Name, n.IngressAddr, apiPort)
	}
	config := fmt.Sprintf("global\n  stats socket ipv4@%s\ndefaults\n  mode http\n  timeout connect 10s\n  timeout client 10s\n  timeout server 10s\n"+
		"frontend in\n  bind %s\n  default_backend users\n%s", ports.APIAddr, ports.IngressAddr, backend)
	path := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "-db", "-f", path)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	h := HAProxy{ports, sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })}
	t.Cleanup(h.Stop)
	h.AwaitUp(t, len(nodes))
	return h
}

// AwaitUp waits until the health checks of that many servers pass.
func (h HAProxy) AwaitUp(t *testing.T, servers int) {
	t.Helper()
	Await(t, "HAProxy's health check passes", 20*time.Second, func() error { // a server counts as up until it has been checked
		conn, err := net.Dial("tcp", h.APIAddr)
		if err != nil {
			return err
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, "show stat\n"); err != nil {
			return err
		}
		if stats, err := io.ReadAll(conn); strings.Count(string(stats), ",L7OK,200,") < servers {
			return fmt.Errorf("%v: %s", err, regexp.MustCompile(`users,n.*`).FindAll(stats, -1))
		}
		return nil
	})
}
