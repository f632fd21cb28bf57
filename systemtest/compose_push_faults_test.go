//go:build faults

package systemtest

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// shopRepository returns a node with its own engine, and a repository with the image of testdata/shop in the folder app.
func shopRepository(t *testing.T) (*cluster, *repository) {
	t.Helper()
	r := newRepository(t)
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", filepath.Join(r.dir, "app", "shop"), "./testdata/shop")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the shop: %v\n%s", err, out)
	}
	r.commit(map[string]string{"app/Dockerfile": "FROM scratch\nCOPY shop /shop\nENTRYPOINT [\"/shop\"]\n"})
	return startCluster(t, 1, options{engines: []string{new(dockertest.Namespace).StartEngine(t, "").Host},
		settings: map[string]any{"sources": map[string]any{"local": true}}}), r
}

// A push deploys a Compose application with the options of the live deployment. The repository's secret files reach the
// container, survive a change of variables, and are in no file of the node.
func TestComposeIsDeployedByAPush(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	c, r := shopRepository(t)
	first := r.commit(map[string]string{"deploy/key.txt": "first-api-key", "deploy/.env": "CURRENCY=EUR\n", "deploy/stack.yaml": `
services:
  web: {build: ../app, command: [web, "${CURRENCY:-USD}"], secrets: [api_key], expose: [8080, 9000], profiles: [public]}
secrets: {api_key: {file: key.txt}}`})
	options := &fsm.ComposeOptions{Files: []string{"deploy/stack.yaml"}, Profiles: []string{"public"}, Route: "web:8080"}
	c.ends(t, c.source(t, "shop", api.Deploy{Create: true, Git: &fsm.Git{URL: r.dir, Ref: "main"}, Spec: api.Spec{Compose: options}}), fsm.StatusActive)
	c.serves(t, host("shop"), "/settings", "EUR first-api-key <nil>")

	hook, err := c.client(t).SetHook(t.Context(), "shop", api.HookSet{Git: fsm.Git{URL: r.dir}, Branches: []string{"main"}})
	if err != nil {
		t.Fatal(err)
	}
	r.git("rm", "-q", "deploy/.env")
	pushed := r.commit(map[string]string{"deploy/key.txt": "second-api-key"})
	status, response := deliver(t, c.nodes[0], "shop", hook.Secret,
		fmt.Sprintf(`{"ref":"refs/heads/main","before":%q,"after":%q,"repository":{"default_branch":"main"}}`, first, pushed))
	d, err := c.client(t).Deployment(t.Context(), response.Deployment)
	if status != http.StatusAccepted || err != nil {
		t.Fatalf("status %d, %+v: %v", status, response, err)
	}
	c.ends(t, d, fsm.StatusActive)
	c.serves(t, host("shop"), "/settings", "USD second-api-key <nil>")

	c.kontiki(t, c.nodes[0], "env", "set", "shop", "CURRENCY=CHF")
	c.kontiki(t, c.nodes[0], "env", "apply", "shop", "--yes")
	c.serves(t, host("shop"), "/settings", "CHF second-api-key <nil>")

	await(t, "the original archives are deleted", 3*time.Minute, func() error {
		return filepath.WalkDir(c.nodes[0].dir, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			content, err := os.ReadFile(name)
			if bytes.Contains(content, []byte("-api-key")) {
				return fmt.Errorf("%s contains a secret", name)
			}
			return err
		})
	})
}
