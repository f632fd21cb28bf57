package snapshot

import (
	"os"

	"golang.org/x/sys/unix"
)

// trackWrites reports whether every later write to a file will update its ctime. A write through mmap updates ctime
// only if the page is clean, so trackWrites first writes back the file's dirty pages. It returns false on file systems
// that are not known to track such writes.
func trackWrites(f *os.File) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) == nil
	}
	return false
}
