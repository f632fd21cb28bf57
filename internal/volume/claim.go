//go:build linux

package volume

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Claim changes the owner of a folder's entry if root owns it, and of everything below it that root owns. The entry itself
// changes last, so that the next call completes an interrupted one.
func Claim(folder, entry string, uid, gid int) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	ofRoot := func(name string) (bool, error) {
		info, err := root.Lstat(name)
		return err == nil && info.Sys().(*syscall.Stat_t).Uid == 0, err
	}
	if free, err := ofRoot(entry); !free {
		return err
	}
	err = fs.WalkDir(root.FS(), entry, func(name string, _ fs.DirEntry, err error) error {
		free := false
		if err == nil && name != entry {
			free, err = ofRoot(name)
		}
		if free {
			err = root.Lchown(name, uid, gid)
		}
		if errors.Is(err, fs.ErrNotExist) { // a running service has removed it
			return nil
		}
		return err
	})
	if err != nil {
		return err
	}
	return root.Lchown(entry, uid, gid)
}
