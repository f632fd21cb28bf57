package local

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/static"
)

var ruledSite = map[string]string{
	"index.html": "start",
	"_redirects": "/old /new\n",
	"_headers":   "/dist/*\n  Cache-Control: max-age=600\n",
}

func builtSite(id string, rules bool) *fsm.Deployment {
	d := &fsm.Deployment{ID: id, Project: "shop"}
	d.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Rules: rules}
	return d
}

// writeRelease writes a release to disk in the layout that the server expects.
func writeRelease(t *testing.T, dir string, d *fsm.Deployment, files map[string]string) {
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
func TestSiteBuiltBeforeRulesIsServedWithoutThem(t *testing.T) {
	dir := t.TempDir()
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(server)
	for i, ruled := range []bool{false, true} {
		d := builtSite(fmt.Sprintf("d%d", i), ruled)
		writeRelease(t, dir, d, ruledSite)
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

func TestRulesAreParsedOnceAndTheCacheIsBounded(t *testing.T) {
	testtier.Slow(t)
	dir, requests := t.TempDir(), 0
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(counted{server, &requests})
	serveFile := func(w http.ResponseWriter, _ *http.Request, _ bool) error { w.WriteHeader(http.StatusOK); return nil }
	large := strings.Repeat("/a /b\n", 10_000) // takes 25 times as much in memory
	for i := range 40 {
		d := builtSite(fmt.Sprintf("d%d", i), true)
		writeRelease(t, dir, d, map[string]string{"_redirects": large})
		for range 3 {
			w := httptest.NewRecorder()
			if err := rules.serve(w, httptest.NewRequest(http.MethodGet, "/a", nil), d, serveFile); err != nil {
				t.Fatal(err)
			}
		}
		if requests != 2*(i+1) || rules.bytes > maxCacheBytes || rules.cache.Len() == 0 {
			t.Fatalf("after %d sites: %d files read, %d bytes of %d kept", i+1, requests, rules.bytes, rules.cache.Len())
		}
	}
	if rules.cache.Len() > 25 {
		t.Errorf("the rules of %d sites are kept", rules.cache.Len())
	}
	gone := builtSite("gone", true)
	if err := rules.serve(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), gone, serveFile); err == nil || rules.cache.Contains("gone") {
		t.Errorf("a release that is not here: %v", err)
	}
}

func TestConcurrentRequestsParseRulesOnce(t *testing.T) {
	dir, requests := t.TempDir(), 0
	server := static.NewServer(dir)
	t.Cleanup(server.Close)
	rules := newSiteRules(counted{server, &requests})
	d := builtSite("d1", true)
	writeRelease(t, dir, d, map[string]string{"_redirects": strings.Repeat("/a/:b/* /b/:b/:splat\n", 10_000)})
	var all sync.WaitGroup
	begin := make(chan struct{})
	for range 50 {
		all.Go(func() {
			<-begin
			if _, err := rules.load(t.Context(), d); err != nil {
				t.Error(err)
			}
		})
	}
	close(begin)
	all.Wait()
	if requests != 2 {
		t.Errorf("%d files were read", requests)
	}
}

// counted counts the requests for files.
type counted struct {
	*static.Server
	requests *int
}

func (c counted) ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	*c.requests++
	return c.Server.ServeRelease(w, r, project, deployment)
}
