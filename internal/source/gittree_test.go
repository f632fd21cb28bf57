package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
)

func TestEqualCommitsGiveEqualArchives(t *testing.T) {
	s := newGitServer(t)
	history(t, s.repo(t, "x"))
	archive := func() []byte {
		tree, err := Clone(t.Context(), s.request(t, "x", ""))
		if err != nil {
			t.Fatal(err)
		}
		defer tree.Close()
		b, err := io.ReadAll(tree)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	if !bytes.Equal(archive(), archive()) {
		t.Error("two clones of one commit differ")
	}
}

func TestSystemHighlyCompressibleTreeIsCloned(t *testing.T) {
	s := newGitServer(t)
	s.repo(t, "x").commit(map[string]string{"zeros": strings.Repeat("\x00", 60<<20)})
	if files, _ := cloned(t, s.request(t, "x", "")); len(files["zeros"]) != 60<<20 {
		t.Errorf("%d bytes", len(files["zeros"]))
	}
}

func TestSymbolicLinks(t *testing.T) {
	s := newGitServer(t)
	files := map[string]string{"shared/a.txt": "A", "shared/sub/b.txt": "+x B", "app/shared": "-> ../shared", "app/a": "-> shared/a.txt",
		"app/again": "-> a", "dead": "-> nowhere", "deadlier": "-> shared/a.txt/x", "index.html": "x"}
	s.repo(t, "in").commit(files)
	var lines []string
	req := s.request(t, "in", "")
	req.Progress = func(line string) { lines = append(lines, line) }
	got, _ := cloned(t, req)
	want := map[string]string{"shared/a.txt": "A", "shared/sub/b.txt": "+x B", "app/shared/a.txt": "A", "app/shared/sub/b.txt": "+x B",
		"app/a": "A", "app/again": "A", "index.html": "x"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if said := strings.Join(lines, "\n"); !strings.Contains(said, `skipped dangling link "dead"`) {
		t.Errorf("nothing is said of the dead link:\n%s", said)
	}
	for name, tt := range map[string]struct {
		files map[string]string
		says  string
	}{
		"absolute": {map[string]string{"a": "-> /etc/passwd"}, "which is outside the repository"},
		"up":       {map[string]string{"d/a": "-> ../../x"}, "which is outside the repository"},
		"through":  {map[string]string{"d/up": "-> ..", "a": "-> d/up/../x"}, "which is outside the repository"},
		"circle":   {map[string]string{"a": "-> b", "b": "-> a"}, "link loop"},
		"itself":   {map[string]string{"d/a": "-> ../d", "d/x": "x"}, "a directory that contains the link"},
		"mutual":   {map[string]string{"a/to": "-> ../b", "b/to": "-> ../a", "x": "x"}, "a directory that contains the link"},
	} {
		t.Run(name, func(t *testing.T) {
			s.repo(t, name).commit(tt.files)
			refused(t, s.request(t, name, ""), errs.InvalidArchive, tt.says)
		})
	}
}

// Links that expand exponentially must not fill the disk.
func TestSymlinkBomb(t *testing.T) {
	s := newGitServer(t)
	files := map[string]string{"d0/x": "x"}
	for i := 1; i < 20; i++ {
		for j := range 10 {
			files[fmt.Sprintf("d%d/l%d", i, j)] = fmt.Sprintf("-> ../d%d", i-1)
		}
	}
	s.repo(t, "x").commit(files)
	r := s.request(t, "x", "")
	r.Limits = Limits{Files: 20_000, Bytes: DefaultLimits.Bytes}
	refused(t, r, errs.TooLarge, "20000 files")
}

// Resolving links must also take bounded time, for one long chain or many paths together, and must stop on
// cancellation.
func TestEndlessLinkChains(t *testing.T) {
	s := newGitServer(t)
	through := map[string]string{"x": "x", "d/y": "y", "l0": "-> d"}
	for i := 1; i < 36; i++ {
		through[fmt.Sprintf("l%d", i)] = fmt.Sprintf("-> l%d/../l%d", i-1, i-1)
	}
	s.repo(t, "through").commit(through)
	refused(t, s.request(t, "through", ""), errs.InvalidArchive, "has too many symbolic links")
	many := map[string]string{"x": "x", "d/y": "y"}
	for i := range 300 {
		target := "nowhere"
		if i%30 > 0 {
			target = fmt.Sprintf("dead%d", i-1)
		}
		many[fmt.Sprintf("d/dead%d", i)], many[fmt.Sprintf("to%d", i)] = "-> "+target, "-> d"
	}
	s.repo(t, "many").commit(many)
	refused(t, s.request(t, "many", ""), errs.InvalidArchive, "links in the repository")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	n := &treeNode{name: "l", link: "x", parent: &treeNode{dir: true}}
	if _, err := (&layout{clone: &clone{ctx: ctx}}).follow(n); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

func TestIgnoredFilesAreNotPacked(t *testing.T) {
	s := newGitServer(t)
	s.repo(t, "x").commit(map[string]string{".kontikiignore": "docs/\n*.md\n", "docs/a": "a", "README.md": "x", "index.html": "x", "kontiki.yaml": "port: 1"})
	got, _ := cloned(t, s.request(t, "x", ""))
	if diff := cmp.Diff(map[string]string{"index.html": "x", "kontiki.yaml": "port: 1"}, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// In a repository's archive, links are copies. A site must not expose a private file through such a copy.
func TestASiteFromARepositoryShowsNoSecretsThroughLinks(t *testing.T) {
	s := newGitServer(t)
	s.repo(t, "site").commit(map[string]string{"index.html": "x", ".env": "KEY=1", "conf.txt": "-> .env", "again/conf.txt": "-> ../conf.txt",
		"kontiki.yaml": "-> deploy/prod.yaml", "deploy/prod.yaml": "env: {KEY: secret}", "about.html": "-> pages/about.html", "pages/about.html": "about"})
	tree, err := Clone(t.Context(), s.request(t, "site", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	m, err := Build(t.Context(), tree.File, tree.Format, DefaultLimits, "")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range m.Files {
		names = append(names, f.Path)
	}
	if want := []string{"about.html", "index.html", "pages/about.html"}; !slices.Equal(names, want) {
		t.Errorf("the site has %q, want %q", names, want)
	}
}
