//go:build faults

package compose

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A push deploys a Compose application with the options of the live deployment. The repository's secret files reach the
// container, survive a change of variables, and are in no file of the node.
func TestComposeIsDeployedByAPush(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	c, r := harness.ShopRepository(t)
	first := r.Commit(map[string]string{"deploy/key.txt": "first-api-key", "deploy/.env": "CURRENCY=EUR\n", "deploy/stack.yaml": `
services:
  web: {build: ../app, command: [web, "${CURRENCY:-USD}"], secrets: [api_key], expose: [8080, 9000], profiles: [public]}
secrets: {api_key: {file: key.txt}}`})
	options := &fsm.ComposeOptions{Files: []string{"deploy/stack.yaml"}, Profiles: []string{"public"}, Route: "web:8080"}
	c.AwaitStatus(t, c.DeploySource(t, "shop", api.Deploy{Create: true, Git: &fsm.Git{URL: r.Dir, Ref: "main"}, Spec: api.Spec{Compose: options}}), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/settings", "EUR first-api-key <nil>")

	hook, err := c.Client(t).SetHook(t.Context(), "shop", api.HookSet{Git: fsm.Git{URL: r.Dir}, Branches: []string{"main"}})
	if err != nil {
		t.Fatal(err)
	}
	r.Git("rm", "-q", "deploy/.env")
	pushed := r.Commit(map[string]string{"deploy/key.txt": "second-api-key"})
	status, response := harness.DeliverWebhook(t, c.Nodes[0], "shop", hook.Secret,
		fmt.Sprintf(`{"ref":"refs/heads/main","before":%q,"after":%q,"repository":{"default_branch":"main"}}`, first, pushed))
	d, err := c.Client(t).Deployment(t.Context(), response.Deployment)
	if status != http.StatusAccepted || err != nil {
		t.Fatalf("status %d, %+v: %v", status, response, err)
	}
	c.AwaitStatus(t, d, fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/settings", "USD second-api-key <nil>")

	c.CLI(t, c.Nodes[0], "env", "set", "shop", "CURRENCY=CHF")
	c.CLI(t, c.Nodes[0], "env", "apply", "shop", "--yes")
	c.AwaitServing(t, harness.Host("shop"), "/settings", "CHF second-api-key <nil>")

	harness.Await(t, "the original archives are deleted", 3*time.Minute, func() error {
		return filepath.WalkDir(c.Nodes[0].Dir, func(name string, entry fs.DirEntry, err error) error {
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
