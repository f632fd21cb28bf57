package deploy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/internal/forge/forgetest"
	"kontiki/systemtest/harness"
)

// A pull request from a fork gets a preview of a Compose application once it is approved, although its files ask for
// production's domain and port. An unwatched change is skipped, and closing it removes the containers and the volume.
func TestPullRequestGetsAndLosesItsPreview(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "", `"icc":false`).Host) // the site's server is on the shared bridge
	r, statuses := harness.NewRepository(t), &forgetest.API{Provider: fsm.Gitea}
	server, env := r.Forge(statuses)
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}, Env: func(*harness.Node) []string { return env }, Settings: map[string]any{"sources": map[string]any{"private": true}}})
	n, all, ctx := c.Nodes[0], c.Client(t), t.Context()
	const secret, preview = "a-secret-of-the-webhook", "pr7--shop"
	deliver := func(body string, headers []string) {
		t.Helper()
		header := http.Header{}
		for pair := range slices.Chunk(headers, 2) {
			header.Set(pair[0], pair[1])
		}
		if a, err := c.Send(c.HTTPClient(), n, http.MethodPost, "/hooks/shop", header, body); err != nil || a.Status >= http.StatusBadRequest {
			t.Fatalf("the delivery failed: %s, %v", a.Body, err)
		}
	}
	awaitStatus := func(commit, state, description string) (status forgetest.Status) {
		t.Helper()
		harness.Await(t, "the commit status "+description, time.Minute, func() error {
			for _, status = range statuses.Statuses() {
				if status.Commit == commit && status.State == state && strings.HasPrefix(status.Description, description) {
					return nil
				}
			}
			return fmt.Errorf("the statuses are %+v", statuses.Statuses())
		})
		return status
	}

	c.CLI(t, n, "projects", "create", "shop")
	if _, err := all.SetCredential(ctx, "forge", api.CredentialSet{Kind: fsm.CredentialGit, Server: server, Username: "kontiki", Secret: forgetest.Token}); err != nil {
		t.Fatal(err)
	}
	if _, err := all.SetHook(ctx, "shop", api.HookSet{Git: fsm.Git{URL: "https://" + server + "/" + forgetest.Repository}, Secret: secret, StatusCredential: "forge"}); err != nil {
		t.Fatal(err)
	}
	c.CLI(t, n, "env", "set", "shop", "GREETING=production", "KEY=production")
	c.CLI(t, n, "env", "set", "shop", "--previews", "GREETING=preview")
	c.CLI(t, n, "pr", "enable", "shop", "--max", "1")
	main := r.Commit(map[string]string{"index.html": "production", "kontiki.yaml": "domains: [shop.example.org]\n"})
	push := fmt.Sprintf(`{"ref":"refs/heads/main","after":%q,"repository":{"default_branch":"main"}}`, main)
	deliver(push, forgetest.Signed(fsm.Gitea, "push", push, secret))
	if s := awaitStatus(main, "success", "Deployed #1"); s.Context != "kontiki/shop" || s.URL != "http://shop.example.org" {
		t.Errorf("the status of the push is %+v", s)
	}

	// As on a git server, the commits of a fork are on no branch of the repository.
	r.Git("checkout", "-q", "--detach")
	image := harness.AppImage(t, "one")
	pull := forgetest.PullRequest{Action: "opened", Number: 7, Fork: true, Commit: r.Commit(map[string]string{"web/Dockerfile": "FROM " + image + "\nENV BUILT=yes\n",
		"kontiki.yaml": "domains: [shop.example.org]\ncompose: compose.yaml\nwatch: [web/, compose.yaml]\n", "compose.yaml": fmt.Sprintf(`
services:
  web: {build: web, expose: [8080], environment: ["SEEN=${GREETING} ${KEY:-none}"], x-kontiki: {routes: [{host: shop.example.org}]}}
  db: {image: %q, volumes: ["data:/data"], x-kontiki: {publish: [5432]}, ports: ["5432:5432"]}
volumes: {data: {}}`, image)})}
	r.Git("update-ref", "refs/pull/7/head", pull.Commit)
	deliver(pull.Delivery(fsm.Gitea, secret))
	awaitStatus(pull.Commit, "pending", "Waiting")
	c.CLI(t, n, "pr", "approve", "shop", "7", "--commit", pull.Commit)
	if s := awaitStatus(pull.Commit, "success", "Deployed #1"); !strings.Contains(s.URL, harness.Host(preview)) || !strings.Contains(c.CLI(t, n, "pr", "list", "shop"), s.URL) {
		t.Errorf("the status of the preview is %+v", s)
	}
	c.AwaitServing(t, harness.Host(preview), "/env?name=SEEN", "preview none")
	c.AwaitServing(t, "shop.example.org", "/", "production")
	if volumes := c.OwnedBy(t, preview, "volume ls"); len(volumes) == 0 {
		t.Error("the preview has no volume")
	}

	pull = forgetest.PullRequest{Action: "synchronize", Number: 7, Second: 1, Commit: r.Commit(map[string]string{"README.md": "unwatched"})}
	r.Git("update-ref", "refs/pull/7/head", pull.Commit)
	deliver(pull.Delivery(fsm.Gitea, secret))
	awaitStatus(pull.Commit, "success", "Skipped")

	pull.Action, pull.Second = "closed", 2
	deliver(pull.Delivery(fsm.Gitea, secret))
	harness.Await(t, "the preview is removed", time.Minute, func() error {
		if left := slices.Concat(c.OwnedBy(t, preview, "ps -a"), c.OwnedBy(t, preview, "volume ls")); len(left) > 0 {
			return fmt.Errorf("%v remain", left)
		}
		return nil
	})
	if body, err := harness.Get(n, harness.Host(preview), "/"); err == nil {
		t.Errorf("the preview's host still serves %q", body)
	}
	c.AwaitServing(t, "shop.example.org", "/", "production")
}
