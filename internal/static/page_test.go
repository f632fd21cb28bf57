package static

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPagesResolveLikeCommonStaticHosts(t *testing.T) {
	const decomposed, composed = "u\u0308ber", "%C3%BCber"
	s := served(t, files{"index.html": "home", "about.html": "about", "both.html": "page", "both/index.html": "folder", "lone.html": "page", "lone/x.txt": "x",
		"old/index.htm": "old", decomposed + ".html": "macOS", "404.html": "lost", "file": "plain"})
	for target, want := range map[string]string{
		"/about": "200 about", "/about.html": "200 about", "/about/": "404 lost", "/both": "301 ", "/both/": "200 folder", "/lone": "200 page", "/lone/": "404 lost",
		"/old/": "200 old", "/old": "301 ", "/" + composed: "200 macOS", "/" + composed + ".html": "200 macOS", "/file": "200 plain", "/missing": "404 lost", "/file.html": "404 lost",
	} {
		w := get(s, "GET", target, "D")
		body := w.Body.String()
		if w.Code == 301 {
			body = ""
		}
		if got := strings.Split(w.Result().Status, " ")[0] + " " + body; got != want {
			t.Errorf("%s gives %q, want %q", target, got, want)
		}
	}
}

func TestAPageThatIsMissingHereIsNotReplacedByAnother(t *testing.T) {
	f := files{"index.html": "home", "about.html": "about", "404.html": "lost"}
	data := t.TempDir()
	s := openSites(t, data)
	if err := s.EnsureRelease(t.Context(), "p", "D", f.manifest(), f.extract); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(data, "static/p/releases/D/about.html")); err != nil {
		t.Fatal(err)
	}
	if w := get(s.Server(), "GET", "/about", "D"); w.Code != 503 {
		t.Errorf("a page that was deleted from the release: %d", w.Code)
	}
}

func TestContentTypesMatchTheFiles(t *testing.T) {
	s := served(t, files{"utf8.html": "<p>ü", "latin.html": "<p>\xfc", "own.html": "<meta charset=\"iso-8859-1\"><p>x", "same.html": `<meta charset=UTF-8>ü`,
		"http.html": `<meta http-equiv="Content-Type" content="text/html; charset=windows-1252">x`, "cut.txt": strings.Repeat("x", 1023) + "ü",
		"a.docx": "x", "a.mov": "x", "a.m3u8": "x", "a.svgz": "x", "a.wasm": "x", "index.html": "x"})
	for name, want := range map[string]string{
		"utf8.html": "text/html; charset=utf-8", "latin.html": "text/html", "own.html": "text/html", "same.html": "text/html; charset=utf-8", "http.html": "text/html",
		"cut.txt": "text/plain; charset=utf-8", "a.docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document", "a.mov": "video/quicktime",
		"a.m3u8": "application/vnd.apple.mpegurl", "a.svgz": "image/svg+xml", "a.wasm": "application/wasm",
	} {
		w := get(s, "GET", "/"+name, "D")
		if got := w.Header().Get("Content-Type"); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
		if got := w.Header().Get("Content-Encoding"); (got == "gzip") != strings.HasSuffix(name, "z") {
			t.Errorf("%s has the encoding %q", name, got)
		}
	}
}

func TestETagsAreOfTheContent(t *testing.T) {
	s := openSites(t, t.TempDir())
	for deployment, f := range map[string]files{"D": {"index.html": "one", "a.css": "same"}, "E": {"index.html": "two", "a.css": "same"}} {
		if err := s.EnsureRelease(t.Context(), "p", deployment, f.manifest(), f.extract); err != nil {
			t.Fatal(err)
		}
	}
	tag := func(deployment, target string) string {
		return get(s.Server(), "GET", target, deployment).Header().Get("ETag")
	}
	if tag("D", "/a.css") != tag("E", "/a.css") || tag("D", "/") == tag("E", "/") || tag("D", "/") == "" {
		t.Errorf("a.css: %s, %s; the page: %s, %s", tag("D", "/a.css"), tag("E", "/a.css"), tag("D", "/"), tag("E", "/"))
	}
}

// A client that caches by modification time alone, such as wget -N, gets exactly the changed files, even after a
// rollback.
func TestClientsThatUseModificationTimes(t *testing.T) {
	s := openSites(t, t.TempDir())
	day := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	release := func(deployment string, f files, changed time.Time) {
		m := f.manifest()
		for i := range m.Files {
			if m.Files[i].Time = day.Unix(); m.Files[i].Path == "index.html" {
				m.Files[i].Time = changed.Unix()
			}
		}
		if err := s.EnsureRelease(t.Context(), "p", deployment, m, f.extract); err != nil {
			t.Fatal(err)
		}
	}
	release("D", files{"index.html": "one", "a.css": "same"}, day)
	release("E", files{"index.html": "two", "a.css": "same"}, day.Add(time.Hour))
	serving := ""
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.Server().ServeRelease(w, r, "p", serving); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	kept := map[string]string{} // Last-Modified by path; without one there is no 304
	for _, step := range []struct{ release, target, want string }{
		{"D", "/", "200 one"}, {"D", "/a.css", "200 same"}, {"D", "/", "304 "},
		{"E", "/", "200 two"}, {"E", "/a.css", "304 "}, {"E", "/", "304 "},
		{"D", "/", "200 one"}, {"D", "/a.css", "304 "},
	} {
		serving = step.release
		r, err := http.NewRequestWithContext(t.Context(), "GET", server.URL+step.target, nil)
		if err != nil {
			t.Fatal(err)
		}
		if since := kept[step.target]; since != "" {
			r.Header.Set("If-Modified-Since", since)
		}
		res, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		if err := errors.Join(err, res.Body.Close()); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%d %s", res.StatusCode, body); got != step.want {
			t.Errorf("%s of %s: %s, want %s", step.target, step.release, got, step.want)
		}
		if res.StatusCode == http.StatusOK {
			kept[step.target] = res.Header.Get("Last-Modified")
		}
	}
}
