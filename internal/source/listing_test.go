package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/errs"
)

// listingOf describes a local directory as a browser would: all paths, and the contents of all files.
func listingOf(t *testing.T, dir string) Listing {
	t.Helper()
	l := Listing{Name: dir, Texts: map[string][]byte{}}
	err := filepath.WalkDir(dir, func(at string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(at)
		name, _ := filepath.Rel(dir, at)
		l.Files = append(l.Files, File{Path: filepath.ToSlash(name), Size: int64(len(text))})
		l.Texts[filepath.ToSlash(name)] = text
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// A directory uploaded by a browser deploys the same files as a local one.
func TestListingIsFilteredLikeAFolder(t *testing.T) {
	for _, tt := range []struct {
		name   string
		files  []string
		rules  map[string]string
		output string
		want   string // some of the remaining files, to show that the comparison is not trivial
	}{
		{"a site", []string{"index.html", "a/b.css", ".git/config", "sub/.git/HEAD", "node_modules/x/y.js", "node_modules/keep"},
			map[string]string{".kontikiignore": "node_modules/*\n!node_modules/keep\n"}, "", "a/b.css index.html node_modules/keep"},
		{"an output that is ignored", []string{"package.json", "dist/index.html", "src/x"}, map[string]string{".kontikiignore": "dist\nsrc\n"}, "dist", "dist/index.html package.json"},
		{"an image", []string{"Dockerfile", "main.go", ".git/config", "tmp/a", "tmp/b"}, map[string]string{".dockerignore": "tmp\n!tmp/b\n"}, "", ".dockerignore .git/config Dockerfile main.go tmp/b"},
	} {
		dir := folder(t, tt.files...)
		for name, text := range tt.rules {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		chosen, err := listingOf(t, dir).Choose("", tt.output)
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		var files []File
		if at := FindDockerfile(dir, ""); at != "" && tt.output == "" {
			files, _, err = ListContext(dir, at)
		} else {
			files, _, err = List(dir, tt.output)
		}
		if diff := cmp.Diff(names(files), names(chosen.Files)); err != nil || diff != "" || strings.Join(names(chosen.Files), " ") != tt.want {
			t.Errorf("%s: %v %v\n%s", tt.name, names(chosen.Files), err, diff)
		}
	}
}

func TestInvalidListings(t *testing.T) {
	usual := DefaultLimits
	defer func() { DefaultLimits = usual }()
	DefaultLimits.Files = 500
	many := make([]File, DefaultLimits.Files+1)
	for i := range many {
		many[i].Path = "f" + strings.Repeat("x", i%200) + string(rune('a'+i%26)) + filepath.Join("d", strings.Repeat("y", i/200))
	}
	for name, l := range map[string]Listing{
		"a way out":     {Name: "site", Files: []File{{Path: "../x"}}},
		"control":       {Name: "site", Files: []File{{Path: "a\nb"}}},
		"twice":         {Name: "site", Files: []File{{Path: "a"}, {Path: "a"}}},
		"nothing":       {Name: "site"},
		"too large":     {Name: "site", Files: []File{{Path: "a", Size: DefaultLimits.Bytes + 1}}},
		"too many":      {Name: "site", Files: many},
		"a bad pattern": {Name: "site", Files: []File{{Path: "a"}}, Texts: map[string][]byte{ignoreFile: []byte("!")}},
	} {
		if _, err := l.Choose("", ""); errs.CodeOf(err) != errs.Invalid || errs.From(err).Hint == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}
