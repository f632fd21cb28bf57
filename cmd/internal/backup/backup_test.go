package backup

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestReplaceWithRefusesAPipe(t *testing.T) {
	dir := t.TempDir()
	pipe, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "link")
	if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.Symlink(pipe, link)); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{pipe, link} {
		if _, err := ReplaceWith(file, func(*os.File) (int64, error) { return 0, nil }); err == nil {
			t.Errorf("%s was replaced", file)
		}
	}
}
