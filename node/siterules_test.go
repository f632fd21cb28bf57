package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/static"
)

var ruledSite = map[string]string{
	"index.html": "start", "new.html": "new", "dist/x.js": "x", "kontiki.yaml": "spa: true",
	"_redirects": "/old /new\n/api/* https://api.example.org/:splat 200\n/new /old 302\n",
	"_headers":   "/dist/*\n  Cache-Control: max-age=600\n  Basic-Auth: team:hunter2\n",
}

func TestASiteBringsItsRules(t *testing.T) {
	cfg, made := initNode(t, "n1")
	n := start(t, cfg)
	c := dial(t, made.Token, n)
	d, err := c.Deploy(t.Context(), client.DeployRequest{Project: "shop", Archive: treeOf(t, ruledSite), How: client.How{Create: true}})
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
		"/_redirects": "200 ", "/_headers.txt": "404 "} {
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
	if text, err := browse(n, "shop.kontiki.localhost", "/_redirects"); text != "start" {
		t.Errorf("the rules are published: %q, %v", text, err)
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

func builtSite(id string, rules bool) *fsm.Deployment {
	d := &fsm.Deployment{ID: id, Project: "shop"}
	d.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Rules: rules}
	return d
}

// released writes a release to disk in the layout that the server expects.
func released(t *testing.T, dir string, d *fsm.Deployment, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(dir, d.Project, "releases", d.ID, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// A site built before the cluster level supported rules is still served without them.
func TestASiteOfBeforeItsLevelIsServedAsItIs(t *testing.T) {
	dir := t.TempDir()
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(server)
	for i, ruled := range []bool{false, true} {
		d := builtSite(fmt.Sprintf("d%d", i), ruled)
		released(t, dir, d, ruledSite)
		for path, want := range map[string][2]int{"/old": {404, 301}, "/_redirects": {200, 404}, "/_headers": {200, 404}, "/": {200, 200}} {
			w := httptest.NewRecorder()
			err := rules.serve(w, httptest.NewRequest(http.MethodGet, path, nil), d, func(w http.ResponseWriter, r *http.Request, _ bool) error {
				return server.ServeRelease(w, r, d.Project, d.ID)
			})
			if err != nil || w.Code != want[i] {
				t.Errorf("%s with rules %t: %d, %v", path, ruled, w.Code, err)
			}
		}
	}
}

func TestRulesAreReadOnceAndKeptWithinBounds(t *testing.T) {
	testtier.Slow(t)
	dir, asked := t.TempDir(), 0
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(counted{server, &asked})
	give := func(w http.ResponseWriter, _ *http.Request, _ bool) error { w.WriteHeader(http.StatusOK); return nil }
	large := strings.Repeat("/a /b\n", 10_000) // takes 25 times as much in memory
	for i := range 40 {
		d := builtSite(fmt.Sprintf("d%d", i), true)
		released(t, dir, d, map[string]string{"_redirects": large})
		for range 3 {
			w := httptest.NewRecorder()
			if err := rules.serve(w, httptest.NewRequest(http.MethodGet, "/a", nil), d, give); err != nil {
				t.Fatal(err)
			}
		}
		if asked != 2*(i+1) || rules.bytes > mostSiteRules || len(rules.known) == 0 {
			t.Fatalf("after %d sites: %d files read, %d bytes of %d kept", i+1, asked, rules.bytes, len(rules.known))
		}
	}
	if len(rules.known) > 25 {
		t.Errorf("the rules of %d sites are kept", len(rules.known))
	}
	gone := builtSite("gone", true)
	if err := rules.serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), gone, give); err == nil || rules.known["gone"].site != nil {
		t.Errorf("a release that is not here: %v", err)
	}
}

func TestRulesAreReadOnceForAllWhoComeAtOnce(t *testing.T) {
	dir, asked := t.TempDir(), 0
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(counted{server, &asked})
	d := builtSite("d1", true)
	released(t, dir, d, map[string]string{"_redirects": strings.Repeat("/a/:b/* /b/:b/:splat\n", 10_000)})
	var all sync.WaitGroup
	begin := make(chan struct{})
	for range 50 {
		all.Go(func() {
			<-begin
			if _, err := rules.of(t.Context(), d); err != nil {
				t.Error(err)
			}
		})
	}
	close(begin)
	all.Wait()
	if asked != 2 {
		t.Errorf("%d files were read", asked)
	}
}

// counted counts the requests for files.
type counted struct {
	*static.Server
	asked *int
}

func (c counted) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	*c.asked++
	return c.Server.ServeRelease(w, r, project, deployment)
}
