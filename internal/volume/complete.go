//go:build linux

package volume

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kontiki/internal/base/disk"
)

// CompleteMarker is the entry of a folder that SetComplete creates or removes.
const CompleteMarker = "complete"

// SetComplete durably records whether a folder has all of its files. The marker never survives a power failure without them.
func SetComplete(folder string, complete bool) error {
	marker := filepath.Join(folder, CompleteMarker)
	if err := os.Remove(marker); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if complete {
		if err := syncTree(folder); err != nil {
			return err
		}
		if err := os.WriteFile(marker, nil, 0o444); err != nil {
			return err
		}
	}
	return disk.SyncDir(folder)
}

// maxSingleSyncs is how many entries are synced one by one. Syncing the file system is faster for more, but waits for all other writers.
const maxSingleSyncs = 100

func syncTree(folder string) error {
	var names []string
	err := filepath.WalkDir(folder, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
			if names = append(names, name); len(names) > maxSingleSyncs {
				return fs.SkipAll
			}
		}
		return err
	})
	if err != nil || len(names) > maxSingleSyncs {
		return errors.Join(err, disk.SyncFileSystem(folder))
	}
	for _, name := range names {
		err = errors.Join(err, disk.SyncDir(name)) // it syncs a file too
	}
	return err
}
