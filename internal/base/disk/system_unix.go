//go:build unix

package disk

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// NoFollow has the flags with which os.OpenFile neither follows a symbolic link nor blocks on a FIFO.
const NoFollow = unix.O_NOFOLLOW | unix.O_NONBLOCK

// Space returns the available and total bytes of the file system that holds dir.
func Space(dir string) (free, total int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, fmt.Errorf("failed to check free disk space in %s: %w", dir, err)
	}
	return int64(fs.Bavail) * int64(fs.Bsize), int64(fs.Blocks) * int64(fs.Bsize), nil
}

// Inodes returns the free and total inodes of the file system that holds dir.
func Inodes(dir string) (free, total int64, err error) {
	var fs unix.Statfs_t
	err = unix.Statfs(dir, &fs)
	return int64(min(fs.Ffree, math.MaxInt64)), int64(min(fs.Files, math.MaxInt64)), err
}

// IsFull reports whether err means that the disk or quota is full.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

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

func rename(from, to string) error { return os.Rename(from, to) }
