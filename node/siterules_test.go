package node

import (
	"archive/tar"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/static"
)

var ruledSite = map[string]string{
	"index.html": "start", "new.html": "new", "dist/x.js": "x", "kontiki.yaml": "spa: true",
	"_redirects":   "/old /new\n/api/* https://api.example.org/:splat 200\n/new /old 302\n",
	"netlify.toml": "[[redirects]]\nfrom = '/drafts/*'\nto = '/new.html'\nstatus = 404\nforce = true", "drafts/a.html": "private",
	"_headers": "/dist/*\n  Cache-Control: max-age=600\n  Content-Length: hunter2\n",
}

func TestDeployedSiteAppliesItsRules(t *testing.T) {
	t.Parallel()
	cfg, made := initNode(t, "n1")
	n := start(t, cfg)
	c := dial(t, made.Token, n)
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: "shop", Archive: treeOf(t, ruledSite), Create: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Follow(t.Context(), d.ID, 0, func(api.Event) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if d, err = c.Deployment(t.Context(), d.ID); err != nil || d.Status != fsm.StatusActive || !d.Artifact.Rules {
		t.Fatalf("%+v, %v", d, err)
	}
	get := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for path, want := range map[string]string{"/old?a=1": "301 /new?a=1", "/new": "200 ", "/any/thing": "200 ", "/dist/x.js": "200  max-age=600", "/dist/y.js": "404 ",
		"/_redirects": "200 ", "/_headers.txt": "404 ", "/drafts/a": "404 ", "//drafts%2Fa.html": "404 ", "/netlify.toml": "200 "} {
		req, err := http.NewRequest(http.MethodGet, "http://"+n.ingress+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host = "shop.kontiki.localhost"
		res, err := get.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close() // only the headers matter
		got := fmt.Sprintf("%d %s", res.StatusCode, res.Header.Get("Location"))
		if cache := res.Header.Get("Cache-Control"); cache != "no-cache" {
			got += " " + cache
		}
		if got != want || res.Header.Get(static.ReleaseHeader) != d.ID {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
	for _, path := range []string{"/_redirects", "/netlify.toml"} {
		if text, err := browse(n, "shop.kontiki.localhost", path); text != "start" {
			t.Errorf("%s is published: %q, %v", path, text, err)
		}
	}

	logs, err := c.Logs(t.Context(), d.ID)
	if err != nil {
		t.Fatal(err)
	}
	said := fmt.Sprint(logs.Lines)
	for _, want := range []string{"line 2 of _redirects is ignored", "line 3 of _headers is ignored"} {
		if !strings.Contains(said, want) || !strings.Contains(d.PhaseMetadata["warning"], want) {
			t.Errorf("%q is in neither or one of %s and %v", want, said, d.PhaseMetadata)
		}
	}
	if strings.Contains(said, "hunter2") {
		t.Error("the log has a password")
	}
}

// treeOf returns an archive of a source tree.
func treeOf(t *testing.T, files map[string]string) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "tree.tar"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	w := tar.NewWriter(f)
	for name, content := range files {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, content); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return f
}
