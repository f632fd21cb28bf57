package volume

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Sync makes the content of the volumes below root durable.
func Sync(root string) error {
	volumes, err := os.ReadDir(root)
	for _, v := range volumes {
		dir, failed := os.Open(filepath.Join(root, v.Name()))
		if failed != nil {
			return failed
		}
		err = errors.Join(err, unix.Syncfs(int(dir.Fd())), dir.Close())
	}
	return err
}
