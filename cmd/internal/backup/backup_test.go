package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestReplaceWithKeepsLinksAndPipes(t *testing.T) {
	dir := t.TempDir()
	file, link, pipe := filepath.Join(dir, "file"), filepath.Join(dir, "link"), filepath.Join(dir, "pipe")
	if err := errors.Join(os.WriteFile(file, []byte("old"), 0o600), os.Symlink(file, link), syscall.Mkfifo(pipe, 0o600)); err != nil {
		t.Fatal(err)
	}
	write := func(f *os.File) (int64, error) { return io.Copy(f, strings.NewReader("new")) }
	if _, err := ReplaceWith(pipe, write); err == nil {
		t.Error("a pipe was replaced")
	}
	_, err := ReplaceWith(link, write)
	if got, _ := os.ReadFile(file); err != nil || string(got) != "new" {
		t.Errorf("the link's target has %q, %v", got, err)
	}
}
