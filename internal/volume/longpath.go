//go:build linux

package volume

import (
	"io/fs"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxShortPath leaves room below PATH_MAX for the prefix that At adds.
const maxShortPath = unix.PathMax - 64

// At calls f with a path that system calls accept, and that names the same file as path, which may be longer than PATH_MAX. The
// result is valid only during the call. It goes through /proc, because extended attributes have no calls that take a directory.
func At(path string, f func(short string) error) error {
	dir, rest := unix.AT_FDCWD, path
	release := func() {
		if dir != unix.AT_FDCWD {
			_ = unix.Close(dir) // nothing was written through it
		}
	}
	defer release()
	for len(rest) > maxShortPath {
		end := strings.LastIndexByte(rest[:maxShortPath], '/')
		if end <= 0 {
			return &fs.PathError{Op: "open", Path: path, Err: unix.ENAMETOOLONG}
		}
		next, err := unix.Openat(dir, rest[:end], unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return &fs.PathError{Op: "open", Path: path, Err: err}
		}
		release()
		dir, rest = next, rest[end+1:]
	}
	if dir == unix.AT_FDCWD {
		return f(path)
	}
	return f("/proc/self/fd/" + strconv.Itoa(dir) + "/" + rest)
}

// ResultAt is like At, for a function that returns a result.
func ResultAt[T any](path string, f func(short string) (T, error)) (result T, err error) {
	err = At(path, func(short string) (err error) {
		result, err = f(short)
		return err
	})
	return result, err
}
