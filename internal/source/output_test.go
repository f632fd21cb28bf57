package source

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Ignore files often list the build output, to keep it out of the repository. It is still published, from a directory
// or a repository, while other ignored files are not.
func TestTheOutputIsDeployedThoughItIsIgnored(t *testing.T) {
	files := map[string]string{".kontikiignore": "dist\n*.map\nnotes\n", "kontiki.yaml": "build: {output: dist}\n", "src.js": "x", "notes/a": "x",
		"dist/index.html": "built", "dist/app.js": "x", "dist/app.js.map": "x"}
	want := []string{"dist/app.js", "dist/index.html"}
	dir := t.TempDir()
	for name, text := range files {
		at := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(at, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	listed, _, err := List(dir, "dist")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range listed {
		names = append(names, f.Path)
	}
	s := newGitServer(t)
	s.repo(t, "site").commit(files)
	req := s.request(t, "site", "")
	req.Output = func(project []byte) string {
		if string(project) != files["kontiki.yaml"] {
			t.Errorf("the project file is %q", project)
		}
		return "dist"
	}
	tree, _ := cloned(t, req)
	built := func(all []string) []string {
		return slices.DeleteFunc(all, func(name string) bool { return !strings.HasPrefix(name, "dist/") && name != "notes/a" })
	}
	if got := built(names); !slices.Equal(got, want) {
		t.Errorf("of the folder there is %q, want %q", got, want)
	}
	var cloned []string
	for name := range tree {
		cloned = append(cloned, name)
	}
	slices.Sort(cloned)
	if got := built(cloned); !slices.Equal(got, want) {
		t.Errorf("of the repository there is %q, want %q", got, want)
	}
}
