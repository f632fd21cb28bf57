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
		if err := disk.SyncFileSystem(folder); err != nil {
			return err
		}
		if err := os.WriteFile(marker, nil, 0o444); err != nil {
			return err
		}
	}
	return disk.SyncDir(folder)
}
