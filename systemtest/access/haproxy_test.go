package access

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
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

// The access rule sees the same client address as an application does.
func TestSystemHAProxyReplacesForwardingHeaders(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/operations/load-balancers.md")
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, 1, harness.Options{Env: func(*harness.Node) []string { return []string{"KONTIKI_TRUSTED_PROXIES=127.0.0.0/8"} }})
	n := c.Nodes[0]
	in := api.Deploy{Create: true, Spec: api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: []string{"203.0.113.0/24"}}}}}
	d, err := c.Client(t).DeployUpload(t.Context(), client.Upload{Project: "intranet", Archive: bytes.NewReader(harness.Site(t, "v1")), Deploy: in})
	if err != nil {
		t.Fatal(err)
	}
	c.AwaitStatus(t, d, fsm.StatusActive)
	proxy := harness.StartHAProxy(t, harness.BackendIn(t, guide)+"  timeout check 10s\n", "/nonexistent", n) // the machine may be busy
	for _, header := range []string{"X-Forwarded-For", "X-Real-IP"} {
		// The direct request comes from a trusted address, and shows that the header would grant access.
		for address, want := range map[string]int{n.IngressAddr: http.StatusOK, proxy.IngressAddr: http.StatusForbidden} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = harness.Host("intranet")
			req.Header.Set(header, "203.0.113.7")
			res, err := harness.NoKeepAlive.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode != want {
				t.Errorf("a forged %s sent to %s: status %d, want %d", header, address, res.StatusCode, want)
			}
		}
	}
}
