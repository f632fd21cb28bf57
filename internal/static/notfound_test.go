package static

import (
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

func TestSiteResponsesForMissingFiles(t *testing.T) {
	const (
		spa   = SPAHeader
		other = NotFoundHeader
	)
	ask := browse(t, served(t, files{"index.html": "home", "404.html": "lost", "errors/404.html": "own", "errors/ü.html": "umlaut", "sorry/index.html": "sorry",
		"app.js": "app", "docs/x.txt": "x"}))
	bare := browse(t, served(t, files{"app.js": "app"}))
	for _, c := range []struct {
		path    string
		headers []string
		status  int
		body    string
	}{
		{"/users/7", nil, 404, "lost"},
		{"/users/7", []string{spa, "true"}, 200, "home"},
		{"/users/7/", []string{spa, "true"}, 200, "home"},
		{"/docs/", []string{spa, "true"}, 200, "home"},
		{"/gone.js", []string{spa, "true"}, 404, "lost"},
		{"/users/logo.png", []string{spa, "true"}, 404, "lost"},
		{"/people/ann.berg", []string{spa, "true", "Sec-Fetch-Mode", "navigate"}, 200, "home"},
		{"/confirm/ann@example.org", []string{spa, "true", "Accept", "text/html,*/*;q=0.8"}, 200, "home"},
		{"/people/ann.berg", []string{"Sec-Fetch-Mode", "navigate"}, 404, "lost"},
		{"/gone.js", []string{spa, "true", "Sec-Fetch-Mode", "no-cors", "Accept", "*/*"}, 404, "lost"},
		{"/app.js", []string{spa, "true"}, 200, "app"},
		{"/users/7", []string{other, "/errors/404.html"}, 404, "own"},
		{"/users/7", []string{other, "/errors/404"}, 404, "own"},
		{"/users/7", []string{other, "/errors/ü.html"}, 404, "umlaut"},
		{"/users/7", []string{other, "/sorry/"}, 404, "sorry"},
		{"/users/7", []string{other, "/none.html"}, 404, "lost"},
		{"/users/7", []string{other, "/docs"}, 404, "lost"},
		{"/users/7", []string{other, "/../../../p/releases/D/errors/404.html"}, 404, "lost"},
		{"/users/7", []string{spa, "true", other, "/errors/404.html"}, 200, "home"},
		{"/gone.js", []string{spa, "true", other, "/errors/404.html"}, 404, "own"},
		{"/gone.js", []string{spa, "true", other, "/index.html"}, 404, "home"},
	} {
		r := ask("GET", c.path, c.headers...)
		if r.status != c.status || r.body != c.body || r.header.Get("Cache-Control") != "no-cache" {
			t.Errorf("%s with %v: %d %q %v", c.path, c.headers, r.status, r.body, r.header)
		}
		if fallback := c.status == 200 && c.body == "home"; fallback != (r.header.Get("Content-Location") == "/index.html") {
			t.Errorf("%s with %v: Content-Location is %q", c.path, c.headers, r.header.Get("Content-Location"))
		}
		if r := ask("HEAD", c.path, c.headers...); r.status != c.status || r.length != int64(len(c.body)) {
			t.Errorf("HEAD %s with %v: %d %d", c.path, c.headers, r.status, r.length)
		}
	}
	if r := bare("GET", "/x", spa, "true"); r.status != 404 || r.body != "404 page not found\n" {
		t.Errorf("without a start page: %d %q", r.status, r.body)
	}
}

// Users who can reach the server directly cannot control how it responds.
func TestOnlyNodesSetSiteControlHeaders(t *testing.T) {
	sites := openSites(t, t.TempDir())
	activate(t, sites, "p", "D")
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/users/7", nil)
	r.Header.Set(SPAHeader, "true")
	r.Header.Set(NotFoundHeader, "/index.html")
	sites.Server().ServeProject(w, r, "p", false)
	if w.Code != 404 || w.Body.String() != "no such page in D" {
		t.Errorf("%d %q", w.Code, w.Body)
	}
}

// A page that was deleted on this node is left to another node, even if index.html could serve as a fallback.
func TestAnApplicationDoesNotHideWhatIsDeleted(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	f := files{"index.html": "home", "about.html": "about", "own.html": "own", "404.html": "lost"}
	if err := s.EnsureRelease(t.Context(), "p", "D", f.manifest(), f.extract); err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(data, "static/p/releases/D")
	if err := errors.Join(os.Remove(filepath.Join(dir, "about.html")), os.Remove(filepath.Join(dir, "own.html"))); err != nil {
		t.Fatal(err)
	}
	ask := browse(t, s.Server())
	if r := ask("GET", "/about", SPAHeader, "true"); r.status != 503 {
		t.Errorf("a deleted page: %d %q", r.status, r.body)
	}
	if r := ask("GET", "/gone.js", NotFoundHeader, "/own.html"); r.status != 503 {
		t.Errorf("without the page for what is not there: %d %q", r.status, r.body)
	}
	if r := ask("GET", "/users/7", SPAHeader, "true"); r.status != 200 {
		t.Errorf("another page: %d %q", r.status, r.body)
	}
}
