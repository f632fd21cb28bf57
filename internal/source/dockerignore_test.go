package source

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
)

// contextOf lists the entries in a directory's build context, with their names and attributes.
func contextOf(t *testing.T, dir, dockerfile string) []string {
	t.Helper()
	var packed, plain bytes.Buffer
	if _, err := PackContext(t.Context(), dir, dockerfile, &packed); err != nil {
		t.Fatal(err)
	}
	if err := Context(t.Context(), asFile(t, packed.Bytes()), TarGzip, &plain); err != nil {
		t.Fatal(err)
	}
	var out []string
	for r := tar.NewReader(&plain); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return out
		}
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, strings.Join([]string{h.Name, h.Linkname, h.FileInfo().Mode().String(), h.ModTime.UTC().Format("2006")}, " "))
	}
}

// The context matches that of docker build: it has links, empty directories, modes and times, and no ignored files.
func TestBuildContextMatchesDocker(t *testing.T) {
	dir := folder(t, "Dockerfile", "main.sh", "node_modules/a/b.js", "docs/a.md", "docs/keep.md", "logs/x", "odd/ab/x", "odd/ab/y")
	for _, name := range []string{"main.sh", "docs", "docs/keep.md", "Dockerfile", "odd", "odd/ab", "odd/ab/y"} {
		when := time.Date(2021, 2, 3, 4, 5, 6, 0, time.UTC)
		if err := os.Chtimes(filepath.Join(dir, name), when, when); err != nil {
			t.Fatal(err)
		}
	}
	ignore := "# what is not needed\nnode_modules\nlogs\ndocs/*\n!docs/keep.md\nDockerfile\n.dockerignore\nodd/a?\n!odd/[a-c]b/y\n"
	if err := errors.Join(os.Chmod(filepath.Join(dir, "main.sh"), 0o700), os.Mkdir(filepath.Join(dir, "data"), 0o750),
		os.Symlink("../gone", filepath.Join(dir, "node_modules", "link")), os.Symlink("/etc/localtime", filepath.Join(dir, "zone")),
		os.Chtimes(filepath.Join(dir, "data"), time.Time{}, time.Unix(0, 0)), os.WriteFile(filepath.Join(dir, ".dockerignore"), []byte(ignore), 0o644)); err != nil {
		t.Fatal(err)
	}
	year := time.Now().UTC().Format("2006")
	want := []string{".dockerignore  -rw-r--r-- " + year, "Dockerfile  -rw-r--r-- 2021", "data/  drwxr-x--- 1970", "docs/  drwxr-xr-x 2021", "docs/keep.md  -rw-r--r-- 2021",
		"main.sh  -rwx------ 2021", "odd/  drwxr-xr-x 2021", "odd/ab/y  -rw-r--r-- 2021", "zone /etc/localtime Lrwxrwxrwx " + year}
	if diff := cmp.Diff(want, contextOf(t, dir, "")); diff != "" {
		t.Error(diff)
	}
	before := DefaultLimits
	DefaultLimits.Files = len(want)
	t.Cleanup(func() { DefaultLimits = before })
	if files, _, err := ListContext(dir, ""); err != nil || len(files) != 6 {
		t.Errorf("what is ignored counts: %d files, %v", len(files), err)
	}
}

func TestDockerfileIgnoreFileTakesPrecedence(t *testing.T) {
	dir := folder(t, "build/api.Dockerfile", "build/api.Dockerfile.dockerignore", "a", "b", ".dockerignore")
	for name, text := range map[string]string{"build/api.Dockerfile.dockerignore": "a\nbuild\n", ".dockerignore": "b\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	files, _, err := ListContext(dir, "build/api.Dockerfile")
	if diff := cmp.Diff([]string{".dockerignore", "b", "build/api.Dockerfile", "build/api.Dockerfile.dockerignore"}, names(files)); diff != "" || err != nil {
		t.Error(diff, err)
	}
	if err := os.WriteFile(filepath.Join(dir, ".dockerignore"), []byte("[\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, _, err := ListContext(dir, ""); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("a bad pattern: %v", err)
	}
}

// A build may run git to determine its version.
func TestAContextHasTheHistoryUnlessItIsIgnored(t *testing.T) {
	dir := folder(t, "Dockerfile", ".git/HEAD")
	for ignore, want := range map[string][]string{"x": {".dockerignore", ".git/HEAD", "Dockerfile"}, ".git": {".dockerignore", "Dockerfile"}} {
		if err := os.WriteFile(filepath.Join(dir, ".dockerignore"), []byte(ignore), 0o644); err != nil {
			t.Fatal(err)
		}
		files, _, err := ListContext(dir, "")
		if diff := cmp.Diff(want, names(files)); diff != "" || err != nil {
			t.Errorf("without %s: %s, %v", ignore, diff, err)
		}
	}
}

func TestFilesWithoutAModeCanBeReadInABuild(t *testing.T) {
	var plain bytes.Buffer
	archive := asFile(t, zipOf(t, func(h *zip.FileHeader) { h.ExternalAttrs = 0 }, item{name: "Dockerfile", body: "x"}, item{name: "a/b", body: "x"}))
	if err := Context(t.Context(), archive, Zip, &plain); err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(&plain); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil || h.Mode != 0o644 {
			t.Fatalf("%+v, %v", h, err)
		}
	}
}

func TestADockerfileIsFoundAsDockerFindsIt(t *testing.T) {
	dir := folder(t, "dockerfile", "sub/Dockerfile", "Containerfile")
	for named, want := range map[string]string{"": "dockerfile", "sub/Dockerfile": "sub/Dockerfile", "./sub/Dockerfile": "sub/Dockerfile",
		"Containerfile": "Containerfile", "none": "", "sub": ""} {
		if got := FindDockerfile(dir, named); got != want {
			t.Errorf("%q is found as %q", named, got)
		}
	}
	var packed bytes.Buffer
	if _, err := PackContext(t.Context(), dir, "dockerfile", &packed); err != nil {
		t.Fatal(err)
	}
	s, err := SurveyArchive(t.Context(), asFile(t, packed.Bytes()), TarGzip, DefaultLimits)
	if err != nil {
		t.Fatal(err)
	}
	if kind, err := s.Decide("", ""); kind != KindImage || err != nil {
		t.Errorf("it makes %q, %v", kind, err)
	}
}

// A site may have a Dockerfile that serves another purpose.
func TestIgnoredDockerfileDoesNotCount(t *testing.T) {
	dir := folder(t, "index.html", "Dockerfile")
	if err := os.WriteFile(filepath.Join(dir, ignoreFile), []byte("Dockerfile\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := FindDockerfile(dir, ""); got != "" {
		t.Errorf("found is %q", got)
	}
	archive := archiveOf(t, map[string]string{"index.html": "x", "Dockerfile": "FROM scratch", ignoreFile: "Dockerfile"})
	s, err := SurveyArchive(t.Context(), archive, Tar, DefaultLimits)
	if err != nil {
		t.Fatal(err)
	}
	if kind, err := s.Decide("", ""); kind != KindSite || err != nil {
		t.Errorf("it makes %q, %v", kind, err)
	}
}

// A site's links are replaced by their targets, which must be inside the directory.
func TestSiteLinksAreReplacedByTheirTargets(t *testing.T) {
	dir := folder(t, "index.html", "docs/a.md")
	link := func(target, name string) {
		t.Helper()
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	link("index.html", "latest.html")
	link("docs", "more")
	var packed bytes.Buffer
	if _, err := Pack(t.Context(), dir, "", &packed); err != nil {
		t.Fatal(err)
	}
	m := mustBuild(t, asFile(t, packed.Bytes()), TarGzip)
	if diff := cmp.Diff([]string{"docs/a.md", "index.html", "latest.html", "more/a.md"}, names(m.Files)); diff != "" {
		t.Error(diff)
	}
	if i := slices.IndexFunc(m.Files, func(f File) bool { return f.Path == "latest.html" }); m.Files[i].Size != int64(len("index.html")) {
		t.Errorf("the link became %+v", m.Files[i])
	}
	for _, target := range []string{"/etc/hostname", "../..", "gone", "."} {
		link(target, "bad")
		if _, _, err := List(dir, ""); errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error(), "symbolic link") {
			t.Errorf("a link to %s: %v", target, err)
		}
		if err := os.Remove(filepath.Join(dir, "bad")); err != nil {
			t.Fatal(err)
		}
	}
}
