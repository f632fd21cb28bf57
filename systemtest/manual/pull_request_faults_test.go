//go:build faults

package manual

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/forge/forgetest"
	"kontiki/systemtest/harness"
)

func sendPush(t *testing.T, w harness.Webhook, commit string) {
	t.Helper()
	body := fmt.Sprintf(`{"ref":"refs/heads/main","after":%q,"repository":{"default_branch":"main"}}`, commit)
	w.Send(t, body, forgetest.Signed(fsm.GitHub, "push", body, w.Secret))
}

// The Getting Started commands deploy the Flask folder and enable previews, on a cluster with automatic certificates. A pull
// request gets a preview with its greeting. Merging it removes the preview and deploys the project.
func TestGettingStartedPreviewsAPullRequest(t *testing.T) {
	acmetest.Build(t)
	if !harness.InNamespace(t) {
		return
	}
	const page, production, preview = "../../docs/GETTING-STARTED.md", "notes.apps.example.org", "pr1--notes"
	engine := new(dockertest.Namespace).StartEngine(t, "").Host
	harness.ImportRuntimes(t, engine, "python", "python:3.13", "python:3.13-slim")
	dns := acmetest.StartDNS(t)
	for _, name := range []string{"kontiki.example.org", "*.apps.example.org"} {
		dns.Lead(name, "127.0.0.1")
	}
	ca, r := acmetest.Start(t, acmetest.Options{DNS: dns.Addr, HTTPPort: 80, TLSPort: 443}), harness.NewRepository(t)
	server, env := r.Forge(&forgetest.API{Provider: fsm.GitHub})
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{engine}, AutoEngine: true,
		Env: func(n *harness.Node) []string { n.IngressAddr, n.TLSAddr = "127.0.0.1:80", "127.0.0.1:443"; return env },
		// Only the git server, the CA and the DNS server differ from those of a reader.
		Settings: map[string]any{"sources": map[string]any{"private": true}, "acme_email": "admin@example.org", "acme_directory": ca.Directory, "acme_ca": ca.CA, "resolver": dns.Addr}})
	(&harness.Application{Engines: []string{engine}}).LogContainersOnFailure(t)
	roots, err := ca.Authority.Roots()
	program, buildErr := harness.Binary()
	if err := errors.Join(err, buildErr); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	harness.ChangeFiles(t, home, map[string]string{"roots.pem": string(roots), ".curlrc": "--cacert roots.pem\n--connect-to :7480:127.0.0.1:80\n--connect-to ::127.0.0.1:\n"})
	run := func(block string) string {
		t.Helper()
		commands := strings.ReplaceAll(harness.PageBlocks(t, page, block), "github.com/team/notes.git", server+"/"+forgetest.Repository)
		out := (&harness.Script{Text: "kontiki() { " + program + ` "$@"; }` + "\n" + commands}).Run(t, home, c.CLIUser(t, c.Nodes[0], c.Token).Env...)
		if t.Failed() {
			t.FailNow()
		}
		return out
	}
	secure := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: ca.Roots(t)},
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, "127.0.0.1"+port(address))
		}}}
	awaitPage := func(address, want string) {
		t.Helper()
		harness.Await(t, address+" serves "+want, time.Minute, func() error {
			res, err := secure.Get(address)
			if err != nil {
				return err
			}
			defer res.Body.Close()
			if body, err := io.ReadAll(res.Body); err != nil || !strings.Contains(string(body), want) {
				return fmt.Errorf("the response is %s %q, %v", res.Status, body, err)
			}
			return nil
		})
	}

	harness.WantText(t, run("flask"), "Hello from Flask\n")
	if err := os.CopyFS(r.Dir, os.DirFS(filepath.Join(home, "notes"))); err != nil {
		t.Fatal(err)
	}
	r.Commit(nil)
	printed := regexp.MustCompile(`URL: (\S+)\n.*\n(\S+)\n`).FindStringSubmatch(run("webhook"))
	if printed == nil {
		t.Fatal("the commands print no webhook URL and secret")
	}
	hook := harness.Webhook{Client: secure, URL: printed[1], Secret: printed[2]}
	awaitPage("https://kontiki.example.org/readyz", "")

	r.Git("checkout", "-q", "-b", "greeting")
	pull := forgetest.PullRequest{Action: "opened", Number: 1,
		Commit: r.Commit(map[string]string{"app.py": strings.Replace(r.Git("show", "HEAD:app.py"), "Flask\\n", "a branch\\n", 1)})}
	hook.PullRequest(t, r, pull)
	previews, err := c.Client(t).Previews(t.Context(), "notes")
	if err != nil || len(previews.PullRequests) != 1 {
		t.Fatalf("the previews are %+v, %v", previews, err)
	}
	c.AwaitStatus(t, fsm.Deployment{ID: previews.PullRequests[0].Deployment}, fsm.StatusActive)
	harness.WantText(t, run("preview"), "https://pr1--"+production, "Hello from a branch\n")
	awaitPage("https://pr1--"+production, "Hello from a branch")
	awaitPage("https://"+production, "Hello from Flask")
	if len(c.OwnedBy(t, preview, "--host "+engine+" ps")) == 0 {
		t.Error("the preview has no container")
	}

	r.Git("checkout", "-q", "main")
	r.Git("merge", "-q", "--no-ff", "-m", "Merge pull request #1", "greeting")
	pull.Action, pull.Second = "closed", 1
	sendPush(t, hook, r.Git("rev-parse", "HEAD"))
	hook.PullRequest(t, r, pull)
	awaitPage("https://"+production, "Hello from a branch")
	c.AwaitRemoved(t, preview, engine)
	if body, err := harness.Get(c.Nodes[0], "pr1--"+production, "/"); err == nil {
		t.Errorf("the preview's host still serves %q", body)
	}
}
