package static

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A file that was deleted from a release is a 503, so that another node can be tried. A file that the site never had is
// a 404.
func TestDeletedFilesAreNotReportedAsNotFound(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	f := files{"index.html": "home", "404.html": "lost", "docs/a.html": "a", "docs/deep/b.html": "b", "other/c.html": "c"}
	again := func() {
		t.Helper()
		if err := s.EnsureRelease(t.Context(), "p", "D", f.manifest(), f.extract); err != nil {
			t.Fatal(err)
		}
	}
	again()
	at := func(name string) string { return filepath.Join(data, "static/p/releases/D", filepath.FromSlash(name)) }
	for _, c := range []struct {
		what         string
		harm         func() error
		unsaid, lost []string // paths that are missing here, and paths that no release has
	}{
		{"a page", func() error { return os.Remove(at("docs/a.html")) }, []string{"/docs/a.html"}, []string{"/none", "/docs/", "/docs/none", "/docs/deep/none"}},
		{"the start page", func() error { return os.Remove(at("index.html")) }, []string{"/"}, []string{"/none", "/docs/none"}},
		{"a folder", func() error { return os.RemoveAll(at("docs")) }, []string{"/docs/a.html", "/docs/deep/b.html", "/docs"}, []string{"/none", "/docs/none", "/other/none"}},
		{"all but the folder itself", func() error {
			return errors.Join(os.RemoveAll(at("docs")), os.RemoveAll(at("other")), os.Remove(at("index.html")))
		},
			[]string{"/", "/other/c.html"}, []string{"/none"}},
		{"its own page for what is not there", func() error { return os.Remove(at("404.html")) }, []string{"/none", "/404.html"}, nil},
	} {
		if err := c.harm(); err != nil {
			t.Fatal(err)
		}
		for _, target := range c.unsaid {
			if w := get(s.Server(), "GET", target, "D"); w.Code != 503 || w.Header().Get(ReleaseHeader) != "" {
				t.Errorf("without %s, %s: %d %v", c.what, target, w.Code, w.Header())
			}
		}
		for _, target := range c.lost {
			if w := get(s.Server(), "GET", target, "D"); w.Code != 404 || w.Body.String() != "lost" {
				t.Errorf("without %s, %s: %d", c.what, target, w.Code)
			}
		}
		again()
		for _, target := range []string{"/none", "/docs/", "/docs/none", "/docs/deep/none", "/other/none"} {
			if w := get(s.Server(), "GET", target, "D"); w.Code != 404 {
				t.Errorf("with %s again, %s: %d", c.what, target, w.Code)
			}
		}
	}
}

// Manual changes to a release that are reverted, and extra files, do not stop missing pages from returning 404.
func TestAnEditorInAReleaseLeaves404(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	ensure(t, s, "p", "D")
	for _, name := range []string{".swp", "a/.swp"} {
		file := filepath.Join(data, "static/p/releases/D", name)
		if err := errors.Join(os.WriteFile(file, nil, 0o644), os.Remove(file), os.WriteFile(file+"2", nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for _, target := range []string{"/none", "/a/none", "/a/", "/index.html/"} {
		if w := get(s.Server(), "GET", target, "D"); w.Code != 404 || w.Body.String() != "no such page in D" {
			t.Errorf("%s: %d %s", target, w.Code, w.Body)
		}
	}
}

// A release is complete even if its file list cannot be written. Every missing file is then a 404.
func TestReleaseIsCreatedWithoutItsFileList(t *testing.T) {
	data := t.TempDir()
	s := openSites(t, data)
	if err := os.MkdirAll(filepath.Join(data, "static/p/names/D/in-the-way"), 0o755); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		ensure(t, s, "p", "D")
	}
	if w := get(s.Server(), "GET", "/none", "D"); w.Code != 404 {
		t.Errorf("a page that is not there: %d", w.Code)
	}
	if err := os.RemoveAll(filepath.Join(data, "static/p/names/D")); err != nil {
		t.Fatal(err)
	}
	ensure(t, s, "p", "D")
	file := filepath.Join(data, "static/p/releases/D/index.html")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if w := get(s.Server(), "GET", "/", "D"); w.Code != 503 {
		t.Errorf("a page that is lost: %d", w.Code)
	}
	if err := s.RemoveRelease(t.Context(), "p", "D"); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Join(data, "static/p/names")); err != nil || len(left) > 0 {
		t.Errorf("left are %v, %v", left, err)
	}
}
