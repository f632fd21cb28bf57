package harness

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is an in-memory file system that can be resized while in use.
type Disk struct{ Dir string }

const (
	roomy = 4 << 30  // size in bytes when not full; only actual files use memory
	Spare = 32 << 20 // bytes that a node leaves free, as in package disk
)

// NewDisk creates a directory and mounts a disk on it. When the test ends, it calls ended and unmounts the disk.
func NewDisk(t *testing.T, dir string, ended func()) Disk {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", roomy)); err != nil {
		t.Fatalf("mount a file system, which takes root: %v", err)
	}
	t.Cleanup(func() {
		ended()
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
	return Disk{dir}
}

func (d Disk) stat(t *testing.T) (free, used int64) {
	t.Helper()
	var fs unix.Statfs_t
	if err := unix.Statfs(d.Dir, &fs); err != nil {
		t.Fatal(err)
	}
	return int64(fs.Bavail) * fs.Bsize, int64(fs.Blocks-fs.Bfree) * fs.Bsize
}

func (d Disk) resize(size int64) error {
	return unix.Mount("tmpfs", d.Dir, "tmpfs", unix.MS_REMOUNT, fmt.Sprintf("size=%d", size))
}

// LeaveFree shrinks the disk until at most the given number of bytes are free.
func (d Disk) LeaveFree(t *testing.T, most int64) {
	t.Helper()
	Await(t, "the disk to be full", 20*time.Second, func() error { // a concurrent write makes an attempt fail
		_, used := d.stat(t)
		return d.resize(max(used+most, 4096))
	})
	free, used := d.stat(t)
	if free > most {
		t.Fatalf("%d bytes of the disk are free, should be %d", free, most)
	}
	t.Logf("the disk has %d bytes, %d are free", used+free, free)
}

func (d Disk) MakeRoom(t *testing.T) {
	t.Helper()
	if err := d.resize(roomy); err != nil {
		t.Fatal(err)
	}
}
