package source

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

func archiveOf(t *testing.T, files map[string]string) *os.File {
	t.Helper()
	var items []item
	for name, body := range files {
		items = append(items, item{name: name, body: body})
	}
	return asFile(t, tarOf(t, items...))
}

func TestTreeKindDetection(t *testing.T) {
	for name, tt := range map[string]struct {
		files              string
		dockerfile, output string
		kind               Kind
		says               string // text that the error must contain
	}{
		"index":                       {files: "index.html", kind: KindSite},
		"Dockerfile":                  {files: "Dockerfile main.go", kind: KindImage},
		"both":                        {files: "Dockerfile index.html", kind: KindImage},
		"both and an output":          {files: "Dockerfile dist/index.html", output: "dist", kind: KindSite},
		"within the one directory":    {files: "site-1.0/Dockerfile site-1.0/main.go .github/x", kind: KindImage},
		"index in one directory":      {files: "site/index.html", kind: KindSite},
		"named Dockerfile":            {files: "deploy/app.Dockerfile main.go", dockerfile: "deploy/app.Dockerfile", kind: KindImage},
		"named with a dot":            {files: "deploy/Dockerfile main.go", dockerfile: "./deploy/Dockerfile", kind: KindImage},
		"named but not there":         {files: "Dockerfile index.html", dockerfile: "Containerfile", says: "looked for Containerfile"},
		"named outside":               {files: "Dockerfile", dockerfile: "../Dockerfile", says: "invalid build.dockerfile"},
		"output":                      {files: "package.json web/dist/index.html", output: "web/dist/", kind: KindSite},
		"output is the only one":      {files: "public/index.html", output: "public", kind: KindSite},
		"output in the one directory": {files: "x/public/index.html x/a", output: "public", kind: KindSite},
		"output is the tree":          {files: "x/index.html", output: ".", kind: KindSite},
		"output without index":        {files: "dist/main.js index.html", output: "dist", says: "looked for dist/index.html"},
		"output outside":              {files: "index.html", output: "../x", says: "invalid build.output"},
		"output absolute":             {files: "index.html", output: "/index.html", says: "invalid build.output"},
		"neither":                     {files: "main.go util.go", says: "looked for Dockerfile and index.html at the top of the archive, which contains main.go, util.go"},
		"neither in the one":          {files: "x/main.go", says: "and in x/"},
		"a directory of that name":    {files: "Dockerfile/x a", says: "looked for Dockerfile"},
	} {
		t.Run(name, func(t *testing.T) {
			files := map[string]string{}
			for f := range strings.FieldsSeq(tt.files) {
				files[f] = "x"
			}
			archive := archiveOf(t, files)
			s, err := SurveyArchive(t.Context(), archive, Tar, DefaultLimits)
			if err != nil {
				t.Fatal(err)
			}
			kind, err := s.Decide(tt.dockerfile, tt.output)
			if kind != tt.kind && err == nil || (err == nil) != (tt.says == "") {
				t.Fatalf("%q, %v", kind, err)
			}
			if err != nil {
				if code := errs.CodeOf(err); code != errs.NoIndex && code != errs.Invalid || !strings.Contains(err.Error(), tt.says) || errs.From(err).Hint == "" {
					t.Errorf("%s: %v", code, err)
				}
				return
			}
			// If the survey finds a site, Build must find one too.
			if m, err := Build(t.Context(), archive, Tar, DefaultLimits, tt.output); kind == KindSite && (err != nil || len(m.Files) == 0) {
				t.Errorf("no manifest: %v", err)
			}
		})
	}
}

func TestTheProjectFileIsReadAndNotServed(t *testing.T) {
	for root, output := range map[string]string{"": "", "x/": "", "y/": "dist", "z/": "."} {
		archive := archiveOf(t, map[string]string{root + "kontiki.yaml": "port: 80", root + "kontiki.staging.yaml": "a", root + "index.html": "x",
			root + "dist/index.html": "y", root + "dist/kontiki.yaml": "the site's own", root + "kontiki.txt": "b"})
		s, err := SurveyArchive(t.Context(), archive, Tar, DefaultLimits)
		if err != nil || string(s.Project) != "port: 80" {
			t.Errorf("%q: %q, %v", root, s.Project, err)
		}
		m, err := Build(t.Context(), archive, Tar, DefaultLimits, output)
		if err != nil {
			t.Fatal(err)
		}
		want := []string{"dist/index.html", "dist/kontiki.yaml", "index.html", "kontiki.txt"}
		if output == "dist" {
			want = []string{"index.html", "kontiki.yaml"}
		}
		if diff := cmp.Diff(want, names(m.Files)); diff != "" {
			t.Errorf("%q (-want +got):\n%s", root, diff)
		}
		dst := filepath.Join(t.TempDir(), "out")
		if err := Extract(t.Context(), archive, Tar, m, dst); err != nil {
			t.Fatal(err)
		}
		if err := VerifyTree(dst, m, true); err != nil {
			t.Errorf("%q: %v", root, err)
		}
	}
	none, err := SurveyArchive(t.Context(), archiveOf(t, map[string]string{"a/kontiki.yaml": "x", "index.html": "x"}), Tar, DefaultLimits)
	if err != nil || none.Project != nil {
		t.Errorf("%q, %v", none.Project, err)
	}
	long := map[string]string{"kontiki.yaml": strings.Repeat("#", maxTextSize+1)}
	if _, err := SurveyArchive(t.Context(), archiveOf(t, long), Tar, DefaultLimits); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("too long: %v", err)
	}
}

func TestBuildContext(t *testing.T) {
	dir := folder(t, "Dockerfile", ".dockerignore", "kontiki.yaml", "deploy/Dockerfile", "src/main.go", ".git/config", "skip/x")
	if err := os.WriteFile(filepath.Join(dir, ignoreFile), []byte("skip\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	var packed, out bytes.Buffer // as kontiki deploy does it
	if _, err := Pack(t.Context(), dir, "", &packed); err != nil {
		t.Fatal(err)
	}
	if err := Context(t.Context(), asFile(t, packed.Bytes()), TarGzip, &out); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(contextFiles(t, &out), " "); got != ".dockerignore Dockerfile deploy/Dockerfile kontiki.yaml src/main.go" {
		t.Errorf("got %s", got)
	}
}

func contextFiles(t *testing.T, b io.Reader) []string {
	t.Helper()
	var got []string
	for r := tar.NewReader(b); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return got
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if base := h.Name; h.Typeflag == tar.TypeReg && string(content) != base {
			t.Errorf("%s holds %q", base, content)
		}
		got = append(got, h.Name)
	}
}

func TestBuildContextOfOneDirectory(t *testing.T) {
	archive := asFile(t, tarOf(t, item{name: "app-1/", kind: tar.TypeDir, mode: 0o755}, item{name: "app-1/Dockerfile", body: "Dockerfile"},
		item{name: "app-1/empty/", kind: tar.TypeDir, mode: 0o755}, item{name: ".hidden", body: "x"}, item{name: "app-1/.dockerignore", body: ".dockerignore"},
		item{name: "app-1/tmp/x", body: "tmp/x"}))
	var out bytes.Buffer
	if err := Context(t.Context(), archive, Tar, &out); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(contextFiles(t, &out), " "); got != "Dockerfile empty/ .dockerignore tmp/x" {
		t.Errorf("got %s", got)
	}
}

// A link is included in a build context, wherever it points, but not in a site.
func TestLinksAreForBuildsOnly(t *testing.T) {
	link := asFile(t, tarOf(t, item{name: "Dockerfile", body: "Dockerfile"}, item{name: "index.html", body: "index.html"}, item{name: "l", kind: tar.TypeSymlink, link: "/etc"}))
	var out bytes.Buffer
	if err := Context(t.Context(), link, Tar, &out); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(contextFiles(t, &out), " "); got != "Dockerfile index.html l" {
		t.Errorf("got %s", got)
	}
	if _, err := Build(t.Context(), link, Tar, DefaultLimits, ""); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("a site with a link: %v", err)
	}
	through := asFile(t, tarOf(t, item{name: "Dockerfile", body: "x"}, item{name: "l", kind: tar.TypeSymlink, link: "/etc"}, item{name: "l/passwd", body: "x"}))
	if err := Context(t.Context(), through, Tar, io.Discard); errs.CodeOf(err) != errs.InvalidArchive {
		t.Errorf("a file behind a link: %v", err)
	}
}

func TestBuildContextRefuses(t *testing.T) {
	if err := Context(t.Context(), archiveOf(t, map[string]string{"Dockerfile": "x"}), Tar, brokenPipe{}); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a reader that is gone: %v", err)
	}
}

type brokenPipe struct{}

func (brokenPipe) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

// Settings files are held in memory while an archive is read, so keeping those of every directory could exhaust it.
func TestOnlyRelevantSettingsAreKept(t *testing.T) {
	s := Survey{}
	for _, c := range []struct {
		name string
		want bool
	}{{".hidden/kontiki.yaml", false}, {"kontiki.yaml", true}, {".kontikiignore", true}, {"a/kontiki.yaml", false}} {
		if got := s.mayBeSettings(c.name); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
	s = Survey{}
	if !s.mayBeSettings("a/kontiki.yml") || s.mayBeSettings("b/kontiki.yaml") || s.mayBeSettings("a/b/kontiki.yaml") {
		t.Error("not those of the first folder")
	}
	long := strings.Repeat("#", maxTextSize+1)
	archive := asFile(t, tarOf(t, item{name: "index.html", body: "x"}, item{name: "b/kontiki.yaml", body: long}, item{name: "c/.kontikiignore", body: long}))
	if _, err := SurveyArchive(t.Context(), archive, Tar, DefaultLimits); err != nil {
		t.Errorf("a long file that is no project file: %v", err)
	}
}

// Earlier versions reject such an archive, so it must not be accepted while one of them may build it.
func TestManyFilesRequireLevel8(t *testing.T) {
	testtier.Slow(t)
	items := []item{{name: "index.html"}}
	for len(items) <= formerMaxFiles {
		items = append(items, item{name: strconv.Itoa(len(items))})
	}
	if m := mustBuild(t, asFile(t, tarOf(t, items...)), Tar); len(m.Files) != len(items) || m.Later.Level != 8 {
		t.Errorf("%d files require level %d", len(m.Files), m.Later.Level)
	}
}
