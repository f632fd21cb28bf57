package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// SyncFileSystem makes everything on dir's file system durable.
func SyncFileSystem(dir string) error { return Durably(dir, func() error { return nil }) }

// Durably calls write, and then makes everything on dir's file system durable. It opens dir first, because Linux does not report a
// failed write-back to a descriptor that is opened after another process has received the error.
func Durably(dir string, write func() error) error {
	d, err := os.Open(dir)
	if err == nil {
		defer d.Close()
		if err := write(); err != nil {
			return err
		}
		err = unix.Syncfs(int(d.Fd()))
	}
	if err != nil {
		return Error(err, "sync the file system of %s", dir)
	}
	return nil
}

// SyncAll writes everything on all file systems to disk. It leaves write errors for the files' own writers to receive.
func SyncAll() { unix.Sync() }
