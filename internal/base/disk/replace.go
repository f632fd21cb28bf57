package disk

import (
	"errors"
	"os"
	"path/filepath"
)

// NewPrefix is the name prefix of Replace's temporary files. A crash may leave one next to its target.
const NewPrefix = ".new-"

// Replace writes a file atomically and durably, readable only by its owner.
func Replace(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), NewPrefix+"*")
	if err != nil {
		return Error(err, "create a temporary file")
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

// SyncDir makes renames, creations and removals in dir durable.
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
