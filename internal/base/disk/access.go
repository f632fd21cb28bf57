package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"kontiki/errs"
)

// Access makes sure that this process may use what is at path, in the directory root, and below it: read files, list and
// change directories. What is not there is no matter. The error is that of Denied for the first one it may not use.
func Access(root, path string) error {
	return filepath.WalkDir(filepath.Join(root, path), func(at string, d fs.DirEntry, err error) error {
		mode := uint32(unix.R_OK)
		if d != nil && d.IsDir() {
			mode |= unix.W_OK | unix.X_OK
		}
		if err == nil {
			err = unix.Faccessat(unix.AT_FDCWD, at, mode, unix.AT_EACCESS)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case errors.Is(err, fs.ErrPermission):
			return Denied(root, at, err)
		}
		return err
	})
}

// Denied says whose the file is that this process may not use, and how to give it all that is in root. Where only a
// directory above the file can be seen, it is that one's owner who matters.
func Denied(root, path string, cause error) error {
	owned := path
	info, err := os.Lstat(owned)
	for err != nil && owned != filepath.Dir(owned) {
		owned = filepath.Dir(owned)
		info, err = os.Lstat(owned)
	}
	me, whose := Me(), ""
	if err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok {
			whose = fmt.Sprintf(": %s belongs to %s, with mode %s", owned, userName(int(stat.Uid)), info.Mode())
		}
	}
	return errs.New(errs.Invalid, "the node runs as user %s, who may not use %s%s: %w", me, path, whose, cause).WithField("data").
		WithHint("nothing is damaged; give that user the files: chown -R %s %s && chmod -R u+rwX %s", me, root, root)
}

// Me names the user whom this process runs as.
func Me() string { return userName(os.Geteuid()) }

// userName gives a user's name, or the number where it has none.
func userName(id int) string {
	if u, err := user.LookupId(strconv.Itoa(id)); err == nil {
		return u.Username
	}
	return strconv.Itoa(id)
}
