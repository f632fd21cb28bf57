package systemtest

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

	"kontiki/systemtest/released"
)

// backendIn returns the HAProxy backend from an operations guide.
func backendIn(t *testing.T, guide []byte) string {
	t.Helper()
	found := regexp.MustCompile("(?s)\n(backend users\n.*?)```").FindSubmatch(guide)
	if found == nil {
		t.Fatal("the operations guide has no HAProxy backend")
	}
	return string(found[1])
}

// throughHAProxy starts HAProxy in front of a node, waits for the result of its first health check, and requests a project's page.
func throughHAProxy(t *testing.T, backend, caFile string, n *node, project string) (string, error) {
	t.Helper()
	h := startHAProxy(t, backend+"  timeout check 10s\n", caFile, n) // the machine may be busy
	defer h.stop()
	return get(&node{ports: h.ports}, host(project), "/")
}

// haproxy is a running HAProxy. Its frontend is at the ingress address, and its stats socket at the API address.
type haproxy struct {
	ports
	stop func()
}

// startHAProxy starts HAProxy with the nodes as the servers of the backend, and waits until their health checks pass.
func startHAProxy(t *testing.T, backend, caFile string, nodes ...*node) haproxy {
	t.Helper()
	program := cmp.Or(os.Getenv("KONTIKI_HAPROXY"), "haproxy")
	if _, err := exec.LookPath(program); err != nil {
		found, _ := filepath.Glob("/var/tmp/kontiki-setup-*/haproxy/usr/sbin/haproxy")
		if len(found) == 0 {
			t.Fatal(`HAProxy is missing: eval "$(scripts/setup haproxy)"`)
		}
		program = found[0]
	}
	dir, ports := t.TempDir(), freePorts(t)
	backend = regexp.MustCompile(`(?m)^  server n\d .*\n`).ReplaceAllString(backend, "")
	backend = strings.ReplaceAll(backend, "/etc/haproxy/kontiki-ca.crt", caFile)
	for _, n := range nodes {
		_, apiPort, _ := net.SplitHostPort(n.api)
		backend += fmt.Sprintf("  server %s %s port %s\n", n.name, n.ingress, apiPort)
	}
	config := fmt.Sprintf("global\n  stats socket ipv4@%s\ndefaults\n  mode http\n  timeout connect 10s\n  timeout client 10s\n  timeout server 10s\n"+
		"frontend in\n  bind %s\n  default_backend users\n%s", ports.api, ports.ingress, backend)
	path := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "-db", "-f", path)
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	h := haproxy{ports, sync.OnceFunc(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })}
	t.Cleanup(h.stop)
	h.awaitUp(t, len(nodes))
	return h
}

// awaitUp waits until the health checks of that many servers pass.
func (h haproxy) awaitUp(t *testing.T, servers int) {
	t.Helper()
	await(t, "HAProxy's health check passes", 20*time.Second, func() error { // a server counts as up until it has been checked
		conn, err := net.Dial("tcp", h.api)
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

// The cluster is created by 0.2.0, whose manual had operators copy ca.crt for HAProxy, and whose CA allows no intermediate certificates.
func TestSystemHAProxySurvivesCAReplacements(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	current, earlier := backendIn(t, guide), backendIn(t, released.Second.File(t, "docs/OPERATIONS-GUIDE.md"))
	c := startCluster(t, 1, options{binary: released.Second.Binary(t)})
	n := c.nodes[0]
	c.publish(t, "hello", "v1")
	want, err := get(n, host("hello"), "/")
	if err != nil {
		t.Fatal(err)
	}
	n.stop(t)
	n.binary = ""
	n.start(t)
	c.awaitReady(t, n)

	var copies []string
	for i := range 2 {
		ca, err := os.ReadFile(n.data("tls", "ca.crt"))
		if err != nil {
			t.Fatal(err)
		}
		copies = append(copies, filepath.Join(n.dir, fmt.Sprintf("ca-%d.crt", i)))
		if err := os.WriteFile(copies[i], ca, 0o600); err != nil {
			t.Fatal(err)
		}
		c.kontiki(t, n, "authority", "replace", "--yes")
		await(t, "the old CA is no longer trusted", 20*time.Second, func() error {
			if now, err := os.ReadFile(n.data("tls", "ca.crt")); err != nil || strings.Contains(string(now), string(ca)) {
				return fmt.Errorf("ca.crt still contains it (%v)", err)
			}
			return nil
		})
		// Without a file, the current configuration cannot depend on a CA, so it also survives the expiry of one.
		if got, err := throughHAProxy(t, current, "/nonexistent", n, "hello"); got != want || err != nil {
			t.Errorf("replacement %d: got %q: %v", i+1, got, err)
		}
		for _, file := range copies {
			if got, err := throughHAProxy(t, earlier, file, n, "hello"); got != want || err != nil {
				t.Errorf("replacement %d, with %s: got %q: %v", i+1, file, got, err)
			}
			if out, err := exec.Command("curl", "-fsS", "--noproxy", "*", "--cacert", file, "https://"+n.api+"/readyz").CombinedOutput(); err != nil {
				t.Errorf("replacement %d, curl with %s: %v: %s", i+1, file, err, out)
			}
			n.run(t, "peers", "--server", "https://"+n.api, "--ca", file, "--token", c.token)
		}
	}
}
