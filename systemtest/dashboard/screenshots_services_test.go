//go:build screenshots

package dashboard

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// TestScreenshotsOfServices deploys examples/compose from the browser, changes a variable that only one service uses, and takes
// the screenshot of the project's page.
func TestScreenshotsOfServices(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	folder := filepath.Join(t.TempDir(), "counter")
	if err := os.CopyFS(folder, os.DirFS("../../examples/compose")); err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(folder, "counter"), "../../examples/compose")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the example: %v\n%s", err, out)
	}
	t.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host)
	c := harness.StartCluster(t, 3, harness.Options{Engines: []string{"", "", ""}, Settings: map[string]any{"base_domain": "harbour.example.org"}})
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)
	p.Press("Light")
	p.Press("Deploy")
	p.Fill("Project", "counter")
	p.Drop(folder, "Drop a folder or an archive here")
	p.AwaitText("service store: build Dockerfile")
	p.Press("Deploy #1")
	goesLive := func() {
		t.Helper()
		p.AwaitCondition("see the deployment", "location.pathname.startsWith('/deployments/')")
		c.AwaitStatus(t, fsm.Deployment{ID: path.Base(harness.Evaluate[string](p, "location.pathname"))}, fsm.StatusActive)
		p.AwaitCondition("see that it is active", "document.querySelector('h1+.st')?.textContent === 'active'")
	}
	goesLive()

	p.Open("/projects/counter")
	p.Press("Variables")
	p.Press("Edit variables")
	p.Fill("One variable per line, or paste a .env file", "GREETING=Ahoy")
	p.Press("Save")
	p.AwaitText("Redeploy #1")
	p.Press("Redeploy #1")
	goesLive()
	p.AwaitText("unchanged")
	p.Open("/projects/counter")
	p.Press("Services")
	p.AwaitText("unchanged since #1")
	p.AwaitCondition("see that the page is live", "document.querySelector('#live [data-word]').textContent === 'live'")
	takeScreenshot(p, "services")
	if problems := p.ConsoleErrors(); len(problems) > 0 {
		t.Errorf("the browser reported %q", problems)
	}
}
