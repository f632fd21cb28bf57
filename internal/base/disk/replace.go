package disk

import (
	"errors"
	"os"
	"path/filepath"
)

// NewPrefix begins the name of a file that Replace writes; a crash may leave one beside the file that it was for.
const NewPrefix = ".new-"

// Replace gives a file new content, readable by its owner only: after a crash it has the old or the new one, never a part.
func Replace(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), NewPrefix+"*")
	if err != nil {
		return Error(err, "make a new file")
	}
	defer func() { _ = os.Remove(f.Name()) }() // it is gone after the rename
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return Error(err, "write %s", path)
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes what was renamed, made and removed in a folder survive a crash.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err == nil {
		err = errors.Join(d.Sync(), d.Close())
	}
	if err != nil {
		return Error(err, "sync directory %s", dir)
	}
	return nil
}
