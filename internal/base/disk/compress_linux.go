package disk

import "golang.org/x/sys/unix"

// MayCompress reports whether dir's file system can compress files, so that more may fit than Space returns.
func MayCompress(dir string) bool {
	const zfs, bcachefs = 0x2fc12fc1, 0xca451a4e
	var fs unix.Statfs_t
	err := unix.Statfs(dir, &fs)
	kind := uint32(fs.Type)
	return err == nil && (kind == zfs || kind == bcachefs || kind == unix.BTRFS_SUPER_MAGIC)
}
