//go:build screenshots

package dashboard

import (
	"bytes"
	"errors"
	"fmt"
	"image/png"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// TestScreenshots takes the screenshots for the README and the docs. Its cluster has projects of three teams, one
// deployment in progress, and one failed deployment whose predecessor is still live. `make screenshots` runs it.
func TestScreenshots(t *testing.T) {
	r, never := harness.NewRepository(t), make(chan struct{})
	r.Commit(map[string]string{"index.html": "hello"})
	url, env := serveRepository(r, never)
	c := harness.StartCluster(t, 3, harness.Options{Env: func(*harness.Node) []string { return env }, Settings: map[string]any{"base_domain": "harbour.example.org", "sources": map[string]any{"private": true}}})
	teams := map[string]*client.Client{}
	for _, name := range []string{"ops", "web", "docs"} {
		made, err := c.Client(t).CreateToken(t.Context(), api.TokenCreate{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		owner := *c
		owner.Token = made.Secret
		teams[name] = owner.Client(t)
	}
	deploy := func(team, project, label string, archive []byte, want fsm.Status) fsm.Deployment {
		d, err := teams[team].Deploy(t.Context(), client.DeployRequest{Project: project, Archive: bytes.NewReader(archive),
			ContentType: "application/x-tar", How: client.How{Create: true, Replicas: fsm.ReplicasAll, Label: label}})
		if err != nil {
			t.Fatal(err)
		}
		return c.AwaitStatus(t, d, want)
	}
	for _, v := range []struct{ team, project, label string }{
		{"web", "shop", "Show stock per warehouse"}, {"web", "shop", "Faster search"}, {"docs", "handbook", "Chapter on returns"}, {"ops", "status", "Add the new region"},
		{"web", "landing", "Spring campaign"}, {"docs", "api-reference", "v2.4"}, {"docs", "blog", "How we ship"}, {"web", "careers", "Two openings"},
		{"ops", "runbooks", "Restore from a backup"}, {"web", "shop", "Round prices half to even"},
	} {
		deploy(v.team, v.project, v.label, harness.Site(t, v.label), fsm.StatusActive)
	}
	unbuilt := dockertest.Tree(t, map[string][]byte{"mkdocs.yml": []byte("site_name: Handbook\n"), "docs/index.md": []byte("# Handbook\n")})
	failed := deploy("docs", "handbook", "Chapter on customs", unbuilt, fsm.StatusFailed)
	if _, err := teams["web"].DeploySource(t.Context(), "landing", api.Deploy{Label: "Summer campaign", Git: &fsm.Git{URL: url, Ref: "main"}}); err != nil {
		t.Fatal(err)
	}

	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	p.SignIn(c.Token)
	p.Press("Light")
	for _, shown := range []struct{ name, path string }{{"projects", "/"}, {"project", "/projects/shop"}, {"failure", "/deployments/" + failed.ID}} {
		p.Open(shown.path)
		p.AwaitCondition("see that the page is live", "document.querySelector('#live [data-word]').textContent === 'live'")
		takeScreenshot(p, shown.name)
	}
	folder := filepath.Join(t.TempDir(), "shop")
	for name, size := range map[string]int{"index.html": 4 << 10, "style.css": 9 << 10, "images/harbour.jpg": 180 << 10} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Join(folder, name)), 0o755), os.WriteFile(filepath.Join(folder, name), make([]byte, size), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	p.Press("Deploy")
	p.Fill("Project", "shop")
	p.Fill("Label", "Prices with tax")
	p.Drop(folder, "Drop a folder or an archive here")
	p.AwaitText("upload 3 files")
	takeScreenshot(p, "deploy")
}

// takeScreenshot saves a screenshot of the window in docs/images.
func takeScreenshot(p *harness.Browser, name string) {
	p.T.Helper()
	path := filepath.Join("..", "..", "docs", "images", name+".png")
	p.Do("look away", chromedp.MouseEvent("mouseMoved", 0, 0))
	shot, err := chromedp.Run(p.Tab, chromedp.CaptureScreenshot())
	if err != nil {
		p.T.Fatal(err)
	}
	img, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		p.T.Fatal(err)
	}
	var small bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, img); err != nil {
		p.T.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		p.T.Fatal(err)
	}
	if err := os.WriteFile(path, small.Bytes(), 0o644); err != nil {
		p.T.Fatal(err)
	}
	fmt.Printf("%s has %d kB\n", path, small.Len()/1000)
}
