//go:build screenshots

package systemtest

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// TestScreenshotsOfServices deploys examples/compose from the browser, changes a variable that only one service uses, and takes
// the screenshot of the project's page.
func TestScreenshotsOfServices(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	folder := filepath.Join(t.TempDir(), "counter")
	if err := os.CopyFS(folder, os.DirFS("../examples/compose")); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(folder, "counter"), "../examples/compose")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	c := startCluster(t, 3, options{engines: []string{"", "", ""}, settings: map[string]any{"base_domain": "harbour.example.org"}})
	p := newPerson(t, c.nodes[0].api)
	p.signIn(c.token)
	p.press("Light")
	p.press("Deploy")
	p.fill("Project", "counter")
	p.drop(folder, "Drop a folder or an archive here")
	p.sees("service store: build Dockerfile")
	p.press("Deploy #1")
	goesLive := func() {
		t.Helper()
		p.finds("see the deployment", "location.pathname.startsWith('/deployments/')")
		c.ends(t, fsm.Deployment{ID: path.Base(asks[string](p, "location.pathname"))}, fsm.StatusActive)
		p.finds("see that it is active", "document.querySelector('h1+.st')?.textContent === 'active'")
	}
	goesLive()

	p.open("/projects/counter")
	p.press("Edit variables")
	p.fill("One variable per line, or paste a .env file", "GREETING=Ahoy")
	p.press("Save")
	p.sees("Redeploy #1")
	p.press("Redeploy #1")
	goesLive()
	p.sees("unchanged")
	p.open("/projects/counter")
	p.sees("unchanged since #1")
	p.finds("see that the page is live", "document.querySelector('#live [data-word]').textContent === 'live'")
	p.picture("services")
	if problems := p.complaints(); len(problems) > 0 {
		t.Errorf("the browser reported %q", problems)
	}
}
