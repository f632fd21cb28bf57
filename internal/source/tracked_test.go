package source

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

func TestTrackedFilesAreKeptAlthoughGitIgnoresThem(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{"web/.gitignore": {Data: []byte("*.lock\ngenerated/\n")}, "web/composer.lock": {}, "web/yarn.lock": {},
		"web/generated/committed.js": {}, "web/generated/local.js": {}})
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"init"}, {"add", "--force", "web/composer.lock", "web/generated/committed.js"}} {
		if out, err := exec.Command("git", append([]string{"-C", dir}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	folder, err := OpenFolder(filepath.Join(dir, "web"))
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	files, _, err := folder.ListCompose(Selection{Tracked: true})
	var got []string
	for _, f := range files {
		got = append(got, f.Path)
	}
	if want := []string{".gitignore", "composer.lock", "generated/committed.js"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the upload has %q, want %q: %v", got, want, err)
	}
	checkout := folder.Checkout(func(string) bool { return false })
	for name, want := range map[string]bool{"composer.lock": true, "yarn.lock": false} {
		if _, err := fs.Stat(checkout, name); (err == nil) != want {
			t.Errorf("%s in the checkout: %v", name, err)
		}
	}
}
