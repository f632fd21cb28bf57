package access

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/systemtest/harness"
	"kontiki/systemtest/released"
)

// throughHAProxy starts HAProxy in front of a node, waits for the result of its first health check, and requests a project's page.
func throughHAProxy(t *testing.T, backend, caFile string, n *harness.Node, project string) (string, error) {
	t.Helper()
	h := harness.StartHAProxy(t, backend+"  timeout check 10s\n", caFile, n) // the machine may be busy
	defer h.Stop()
	return harness.Get(&harness.Node{Ports: h.Ports}, harness.Host(project), "/")
}

// The cluster is created by 0.2.0, whose manual had operators copy ca.crt for HAProxy, and whose CA allows no intermediate certificates.
func TestSystemHAProxySurvivesCAReplacements(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	current, earlier := harness.BackendIn(t, guide), harness.BackendIn(t, released.Second.File(t, "docs/OPERATIONS-GUIDE.md"))
	c := harness.StartCluster(t, 1, harness.Options{Binary: released.Second.Binary(t)})
	n := c.Nodes[0]
	c.Publish(t, "hello", "v1")
	want, err := harness.Get(n, harness.Host("hello"), "/")
	if err != nil {
		t.Fatal(err)
	}
	n.Stop(t)
	n.Binary = ""
	n.Start(t)
	c.AwaitReady(t, n)

	var copies []string
	for i := range 2 {
		ca, err := os.ReadFile(n.Data("tls", "ca.crt"))
		if err != nil {
			t.Fatal(err)
		}
		copies = append(copies, filepath.Join(n.Dir, fmt.Sprintf("ca-%d.crt", i)))
		if err := os.WriteFile(copies[i], ca, 0o600); err != nil {
			t.Fatal(err)
		}
		c.CLI(t, n, "authority", "replace", "--yes")
		harness.Await(t, "the old CA is no longer trusted", 20*time.Second, func() error {
			if now, err := os.ReadFile(n.Data("tls", "ca.crt")); err != nil || strings.Contains(string(now), string(ca)) {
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
			if out, err := exec.Command("curl", "-fsS", "--noproxy", "*", "--cacert", file, "https://"+n.APIAddr+"/readyz").CombinedOutput(); err != nil {
				t.Errorf("replacement %d, curl with %s: %v: %s", i+1, file, err, out)
			}
			n.Run(t, "peers", "--server", "https://"+n.APIAddr, "--ca", file, "--token", c.Token)
		}
	}
}
