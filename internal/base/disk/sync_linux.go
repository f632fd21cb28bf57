package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// SyncFileSystem makes everything on dir's file system durable.
func SyncFileSystem(dir string) error {
	d, err := os.Open(dir)
	if err == nil {
		err = errors.Join(unix.Syncfs(int(d.Fd())), d.Close())
	}
	if err != nil {
		return Error(err, "sync the file system of %s", dir)
	}
	return nil
}
