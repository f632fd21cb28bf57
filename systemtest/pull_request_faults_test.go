//go:build faults

package systemtest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/certs/acmetest"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/forge/forgetest"
)

// webhook sends deliveries as GitHub does: once, and without an API token.
type webhook struct {
	client      *http.Client
	url, secret string
}

func (w webhook) send(t *testing.T, body string, headers []string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, w.url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for pair := range slices.Chunk(append(headers, "Content-Type", api.ContentTypeJSON), 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := w.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err != nil || res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("the delivery failed with %s: %s, %v", res.Status, text, err)
	}
}

func (w webhook) push(t *testing.T, commit string) {
	t.Helper()
	body := fmt.Sprintf(`{"ref":"refs/heads/main","after":%q,"repository":{"default_branch":"main"}}`, commit)
	w.send(t, body, forgetest.Signed(fsm.GitHub, "push", body, w.secret))
}

func (w webhook) pullRequest(t *testing.T, r *repository, pull forgetest.PullRequest) {
	t.Helper()
	r.git("update-ref", fmt.Sprintf("refs/pull/%d/head", pull.Number), pull.Commit)
	body, headers := pull.Delivery(fsm.GitHub, w.secret)
	w.send(t, body, headers)
}

// awaitRemoved waits until a project is deleted, and the engines have none of its containers, volumes, networks and images.
func (c *cluster) awaitRemoved(t *testing.T, project string, engines ...string) {
	t.Helper()
	await(t, project+" is removed", time.Minute, func() error {
		for _, engine := range engines {
			for _, list := range []string{"ps -a", "volume ls", "network ls", "images"} {
				if left := c.ownedBy(t, project, "--host "+engine+" "+list); len(left) > 0 {
					return fmt.Errorf("docker %s lists %v", list, left)
				}
			}
		}
		return nil
	})
	if _, err := c.client(t).Project(t.Context(), project); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("project %s still exists: %v", project, err)
	}
}

// The Getting Started commands deploy the Flask folder and enable previews, on a cluster with automatic certificates. A pull
// request gets a preview with its greeting. Merging it removes the preview and deploys the project.
func TestGettingStartedPreviewsAPullRequest(t *testing.T) {
	acmetest.Build(t)
	if !inNamespace(t) {
		return
	}
	const page, production, preview = "../docs/GETTING-STARTED.md", "notes.apps.example.org", "pr1--notes"
	engine := new(dockertest.Namespace).StartEngine(t, "").Host
	importRuntimes(t, engine, "python", "python:3.13", "python:3.13-slim")
	dns := acmetest.StartDNS(t)
	for _, name := range []string{"kontiki.example.org", "*.apps.example.org"} {
		dns.Lead(name, "127.0.0.1")
	}
	ca, r := acmetest.Start(t, acmetest.Options{DNS: dns.Addr, HTTPPort: 80, TLSPort: 443}), newRepository(t)
	server, env := r.forge(&forgetest.API{Provider: fsm.GitHub})
	c := startCluster(t, 1, options{engines: []string{engine}, autoEngine: true,
		env: func(n *node) []string { n.ingress, n.secure = "127.0.0.1:80", "127.0.0.1:443"; return env },
		// Only the git server, the CA and the DNS server differ from those of a reader.
		settings: map[string]any{"sources": map[string]any{"private": true}, "acme_email": "admin@example.org", "acme_directory": ca.Directory, "acme_ca": ca.CA, "resolver": dns.Addr}})
	(&application{engines: []string{engine}}).logContainersOnFailure(t)
	roots, err := ca.Authority.Roots()
	program, buildErr := binary()
	if err := errors.Join(err, buildErr); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	changeFiles(t, home, map[string]string{"roots.pem": string(roots), ".curlrc": "--cacert roots.pem\n--connect-to :7480:127.0.0.1:80\n--connect-to ::127.0.0.1:\n"})
	run := func(block string) string {
		t.Helper()
		commands := strings.ReplaceAll(pageBlocks(t, page, block), "github.com/team/notes.git", server+"/"+forgetest.Repository)
		out := (&typed{text: "kontiki() { " + program + ` "$@"; }` + "\n" + commands}).run(t, home, c.developerEnv()...)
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
		await(t, address+" serves "+want, time.Minute, func() error {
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

	has(t, run("flask"), "Hello from Flask\n")
	if err := os.CopyFS(r.dir, os.DirFS(filepath.Join(home, "notes"))); err != nil {
		t.Fatal(err)
	}
	r.commit(nil)
	printed := regexp.MustCompile(`URL: (\S+)\n.*\n(\S+)\n`).FindStringSubmatch(run("webhook"))
	if printed == nil {
		t.Fatal("the commands print no webhook URL and secret")
	}
	hook := webhook{secure, printed[1], printed[2]}
	awaitPage("https://kontiki.example.org/readyz", "")

	r.git("checkout", "-q", "-b", "greeting")
	pull := forgetest.PullRequest{Action: "opened", Number: 1,
		Commit: r.commit(map[string]string{"app.py": strings.Replace(r.git("show", "HEAD:app.py"), "Flask\\n", "a branch\\n", 1)})}
	hook.pullRequest(t, r, pull)
	previews, err := c.client(t).Previews(t.Context(), "notes")
	if err != nil || len(previews.PullRequests) != 1 {
		t.Fatalf("the previews are %+v, %v", previews, err)
	}
	c.ends(t, fsm.Deployment{ID: previews.PullRequests[0].Deployment}, fsm.StatusActive)
	has(t, run("preview"), "https://pr1--"+production, "Hello from a branch\n")
	awaitPage("https://pr1--"+production, "Hello from a branch")
	awaitPage("https://"+production, "Hello from Flask")
	if len(c.ownedBy(t, preview, "--host "+engine+" ps")) == 0 {
		t.Error("the preview has no container")
	}

	r.git("checkout", "-q", "main")
	r.git("merge", "-q", "--no-ff", "-m", "Merge pull request #1", "greeting")
	pull.Action, pull.Second = "closed", 1
	hook.push(t, r.git("rev-parse", "HEAD"))
	hook.pullRequest(t, r, pull)
	awaitPage("https://"+production, "Hello from a branch")
	c.awaitRemoved(t, preview, engine)
	if body, err := get(c.nodes[0], "pr1--"+production, "/"); err == nil {
		t.Errorf("the preview's host still serves %q", body)
	}
}

// The leader is killed while a preview is built, before it sends the final commit status, and while the preview is removed.
func TestPreviewSurvivesLeaderKills(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	const preview, building, reporting, removing = "pr7--shop", "agent.build.after", "preview.status.before", "agent.repair.before"
	r, statuses, o := newRepository(t), &forgetest.API{Provider: fsm.GitHub}, separateHosts(t, 3)
	server, env := r.forge(statuses)
	for _, h := range o.hosts { // every host reaches the git server on its own loopback, for which the certificate is valid
		proxy := httptest.NewUnstartedServer(nil)
		_ = proxy.Listener.Close()
		if err := h.Do(func() (err error) { proxy.Listener, err = net.Listen("tcp", server); return err }); err != nil {
			t.Fatal(err)
		}
		proxy.StartTLS()
		t.Cleanup(proxy.Close)
		proxy.Config.Handler = &httputil.ReverseProxy{Transport: proxy.Client().Transport,
			Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "https", Host: server}) }}
	}
	o.unprivileged = false // the nodes must be able to read the git server's certificate
	o.settings = map[string]any{"sources": map[string]any{"private": true}}
	o.env = func(n *node) []string {
		return append(n.faultEnv(t, map[string]string{building: "hold", reporting: "kill", removing: "hold"}), env...)
	}
	c := startCluster(t, 3, o)
	c.kontiki(t, c.nodes[0], "projects", "create", "shop")
	if _, err := c.client(t).SetCredential(t.Context(), "forge", api.CredentialSet{Kind: fsm.CredentialGit, Server: server, Username: "kontiki", Secret: forgetest.Token}); err != nil {
		t.Fatal(err)
	}
	created, err := c.client(t).SetHook(t.Context(), "shop", api.HookSet{Git: fsm.Git{URL: "https://" + server + "/" + forgetest.Repository}, StatusCredential: "forge"})
	program, readErr := os.ReadFile(dockertest.App(t))
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	c.kontiki(t, c.nodes[0], "pr", "enable", "shop")
	r.commit(map[string]string{"app": string(program)})
	r.git("checkout", "-q", "-b", "search")

	pull := forgetest.PullRequest{Number: 7}
	// deliver sends an event to the leader, and waits until a node is held at the fault point.
	deliver := func(action, point string) (leader *node) {
		t.Helper()
		for _, n := range c.nodes {
			n.arm(t, point)
		}
		leader, pull.Action, pull.Second = c.leader(t), action, pull.Second+1
		webhook{c.browser(), c.url(leader) + created.Path, created.Secret}.pullRequest(t, r, pull)
		await(t, "a node reaches "+point, time.Minute, func() (err error) {
			for _, n := range c.nodes {
				if _, err = os.Stat(n.faultFile(point, "fired")); err == nil {
					t.Logf("%s is held at %s, and %s is the leader", n.name, point, leader.name)
					break
				}
			}
			return err
		})
		return leader
	}
	release := func(point string) {
		for _, n := range c.nodes {
			n.touch(t, point, "fired")
			n.touch(t, point, "release")
		}
	}
	commit := func(version string) {
		pull.Before, pull.Commit = pull.Commit, r.commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY app /app\nENV VERSION=" + version + "\nEXPOSE 8080\nENTRYPOINT [\"/app\"]\n"})
	}
	awaitStatus := func(state, description string) {
		t.Helper()
		await(t, "the commit status "+description, time.Minute, func() error {
			all := statuses.Statuses()
			if i := len(all) - 1; i < 0 || all[i].Commit != pull.Commit || all[i].State != state || all[i].Description != description {
				return fmt.Errorf("the statuses are %+v", all)
			}
			return nil
		})
	}
	restart := func(n *node) {
		t.Helper()
		n.start(t)
		c.awaitReady(t, n)
		c.awaitMembers(t)
	}

	commit("one")
	leader := deliver("opened", building)
	leader.kill(t)
	release(building)
	awaitStatus("success", "Deployed #1")
	(&cluster{nodes: c.others(leader)}).serves(t, host(preview), "/", "one")
	restart(leader)

	commit("two")
	leader = deliver("synchronize", building)
	awaitStatus("pending", "Deploying #2")
	leader.arm(t, reporting)
	release(building)
	leader.awaitEnd(t, time.Minute)
	awaitStatus("success", "Deployed #2")
	restart(leader)
	c.serves(t, host(preview), "/", "two")

	leader = deliver("closed", removing)
	leader.kill(t)
	release(removing)
	for _, n := range c.others(leader) {
		c.awaitRemoved(t, preview, o.engines[slices.Index(c.nodes, n)])
	}
	restart(leader)
	c.awaitRemoved(t, preview, o.engines...)
	for _, n := range c.nodes {
		if body, err := get(n, host(preview), "/"); err == nil {
			t.Errorf("%s still serves the preview: %q", n.name, body)
		}
	}
	awaitStatus("success", "Deployed #2")
	c.awaitEqual(t)
}
