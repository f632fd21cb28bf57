package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// Preallocate tries to allocate space behind the end of a file, so that the file can still grow once the disk is full. It does nothing
// if little space is left. File systems that copy on write, such as Btrfs and ZFS, give no such guarantee.
func Preallocate(name string, extra int64) {
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	info, err := f.Stat()
	if free, _, failed := Space(name); err == nil && failed == nil && free > Reserved+4*extra {
		_ = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, info.Size()+extra) // not every file system can
	}
}
