package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestAtomicFileReplacesItsTargetOnlyOnCommit(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "target")
	expect := func(content string, mode fs.FileMode) {
		t.Helper()
		got, readErr := os.ReadFile(path)
		info, statErr := os.Stat(path)
		entries, listErr := os.ReadDir(dir)
		if err := errors.Join(readErr, statErr, listErr); err != nil {
			t.Fatal(err)
		}
		if string(got) != content || info.Mode() != mode || len(entries) != 1 {
			t.Errorf("got %q with mode %s in %v; want only %q with mode %s", got, info.Mode(), entries, content, mode)
		}
	}
	if err := ReplaceMode(path, []byte("old"), 0o666); err != nil {
		t.Fatal(err)
	}
	for _, commit := range []bool{false, true} {
		expect("old", 0o666)
		f, err := CreateAtomic(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = f.WriteString("new"); err == nil && commit {
			err = f.Commit()
		}
		if f.Discard(); err != nil {
			t.Fatal(err)
		}
	}
	expect("new", 0o600)
	if err := ReplaceUnsynced(path, path+".new", []byte("unsynced"), 0o666); err != nil {
		t.Fatal(err)
	}
	expect("unsynced", 0o666)
}
