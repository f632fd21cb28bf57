// Package disk tells how much room there is on a node's disk, and keeps some of it for what must never lack it.
package disk

import (
	"fmt"

	"golang.org/x/sys/unix"

	"kontiki/errs"
)

// Spare is how many bytes blobs and releases leave free. The Raft log is on the same disk, and a node that cannot write it ends.
const Spare = 32 << 20

// Space gives the bytes that are free for this process where a directory is, and all there are.
func Space(dir string) (free, total int64, err error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, 0, fmt.Errorf("look how much room there is in %s: %w", dir, err)
	}
	return int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks) * fs.Bsize, nil
}

// Room refuses with errs.DiskFull what needs more bytes than there are where a directory is, without those to spare.
func Room(dir string, need int64) error {
	free, _, err := Space(dir)
	if err != nil || free-Spare >= need {
		return err
	}
	return errs.New(errs.DiskFull, "%d bytes are needed in %s; %d are free there, and %d have to stay free", need, dir, free, int64(Spare)).
		WithHint("make room on the disk of %s", dir)
}
