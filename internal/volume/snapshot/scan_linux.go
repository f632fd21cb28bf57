package snapshot

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

const zfsSuperMagic = 0x2fc12fc1

// trackWrites reports whether every later write to a file will update its ctime. A write through mmap updates ctime
// only if the page is clean, so trackWrites first writes back the file's dirty pages. It returns false if that fails, and on
// file systems that are not known to track such writes.
func trackWrites(f *os.File) bool {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		// A write call updates ctime before it copies its data and may then stall, so wait for the calls in progress. On ext4
		// and Btrfs, SEEK_DATA takes the inode lock that buffered writes hold. On XFS, every read does.
		if _, err := unix.Seek(int(f.Fd()), 0, unix.SEEK_DATA); err != nil && !errors.Is(err, unix.ENXIO) {
			return false
		}
		return writeBack(f) == nil
	case zfsSuperMagic:
		// OpenZFS updates ctime after a write call has copied its data, also with O_DIRECT, and handles mmap with the kernel's
		// generic code. It does not implement FIEMAP, but keeps a page dirty if it cannot be written, so no error is lost.
		return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) == nil
	}
	return false
}

// writeBack writes a file's dirty pages to disk, as a side effect of FIEMAP. fsync and sync_file_range would mark a write error
// as reported, and an application that opens the file later to sync it, as PostgreSQL does, would not learn that its data is lost.
func writeBack(f *os.File) error {
	const ioctlFiemap, flagSync = 0xc020660b, 1
	request := struct { // struct fiemap, without room for extents
		start, length  uint64
		flags, _, _, _ uint32
	}{length: 1, flags: flagSync} // the flag applies to the whole file
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	return nil
}
