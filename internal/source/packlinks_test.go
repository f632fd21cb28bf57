package source

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// linked adds symbolic links to a directory, given as name and target pairs.
func linked(t *testing.T, dir string, links ...string) string {
	t.Helper()
	for i := 0; i < len(links); i += 2 {
		at := filepath.Join(dir, links[i])
		if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(links[i+1], at); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestFolderWithASymlinkLoopIsRejected(t *testing.T) {
	dir := folder(t, "index.html")
	for i := range 5 {
		for j := range 5 {
			if i != j {
				linked(t, dir, fmt.Sprintf("p%d/p%d", i, j), fmt.Sprintf("../p%d", j))
			}
		}
	}
	for what, dir := range map[string]string{"a workspace": dir, "three": linked(t, folder(t, "index.html"), "a/x", "../b", "b/y", "../a", "z", "b")} {
		if _, _, err := List(dir, ""); errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error(), "contains the link") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Each directory has two links to the next, so the file in the last one would appear 2^24 times.
func TestSymlinkBombFolderIsRejectedEarly(t *testing.T) {
	testtier.Slow(t)
	usual := DefaultLimits
	defer func() { DefaultLimits = usual }()
	DefaultLimits.Files = 500
	for _, file := range []string{"d24/f", "d25/f"} { // once with the last directory empty
		dir := folder(t, "index.html", file)
		if err := os.MkdirAll(filepath.Join(dir, "d24"), 0o755); err != nil {
			t.Fatal(err)
		}
		for i := range 24 {
			next := fmt.Sprintf("../d%d", i+1)
			linked(t, dir, fmt.Sprintf("d%d/a", i), next, fmt.Sprintf("d%d/b", i), next)
		}
		if _, _, err := List(dir, ""); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", file, err)
		}
	}
}

func TestAFolderIsPackedWithoutLinksToSecrets(t *testing.T) {
	dir := linked(t, folder(t, "index.html", "deploy/prod.yaml", ".env", ".env.example", ".git/config", "hidden/.env", "hidden/a"),
		"kontiki.yaml", "deploy/prod.yaml", "conf.txt", ".env", "g", ".git", "h", "hidden/.env", "shown", "hidden/a", "example", ".env.example")
	if err := os.WriteFile(filepath.Join(dir, ignoreFile), []byte("hidden/\n!.env.example\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(dir, ".env"), filepath.Join(dir, "a.txt")); err != nil {
		t.Fatal(err)
	}
	files, left, err := List(dir, "")
	if got := strings.Join(names(files), " "); err != nil || got != ".env .env.example example index.html kontiki.yaml shown" {
		t.Errorf("%s, %v", got, err)
	}
	if got := strings.Join(left, " "); got != "conf.txt g h a.txt deploy/prod.yaml" {
		t.Errorf("left out: %s", got)
	}
}
