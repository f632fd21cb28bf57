package dockertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Disk is an ext4 file system on a loop device, which can lose the writes that were not synced.
type Disk struct{ image, dir string }

// NewDisk moves a directory that no process uses onto a disk of its own. The test must run InNamespace.
func NewDisk(t testing.TB, dir string) *Disk {
	t.Helper()
	requireNamespace(t)
	d, local := &Disk{image: dir + ".ext4", dir: dir}, &Namespace{}
	local.Run(t, "", "mkfs.ext4", "-q", "-d", dir, "-E", "assume_storage_prezeroed=1", d.image, "32G")
	var owner unix.Stat_t
	err := unix.Stat(dir, &owner)
	d.mount(t)
	if err = errors.Join(err, os.Remove(filepath.Join(dir, "lost+found")), os.Chown(dir, int(owner.Uid), int(owner.Gid)), os.Chmod(dir, os.FileMode(owner.Mode).Perm())); err != nil {
		t.Fatal(err)
	}
	local.Run(t, "", "sync", "--file-system", dir)
	return d
}

// mount turns off ext4's flushing of files that are replaced by a rename, which other file systems lack.
func (d *Disk) mount(t testing.TB) {
	t.Helper()
	new(Namespace).Run(t, "", "mount", "-o", "loop,noauto_da_alloc,discard", d.image, d.dir)
}

// LoseUnsynced discards what a power failure would, and mounts the disk again. No process may use it.
func (d *Disk) LoseUnsynced(t testing.TB) {
	t.Helper()
	const shutDown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(d.dir)
	if err == nil {
		err = errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutDown, withoutFlush), root.Close())
	}
	if err != nil {
		t.Fatalf("shut down the file system at %s: %v", d.dir, err)
	}
	d.Unmount(t)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for began := time.Now(); new(Namespace).Run(t, "", "losetup", "--associated", d.image) != ""; <-tick.C {
		if time.Since(began) > time.Minute {
			t.Fatalf("the file system at %s is still in use", d.dir)
		}
	}
	d.mount(t)
}

// Unmount detaches the disk, and everything that is mounted below it.
func (d *Disk) Unmount(t testing.TB) {
	t.Helper()
	if err := unix.Unmount(d.dir, unix.MNT_DETACH); err != nil {
		t.Errorf("unmount %s: %v", d.dir, err)
	}
}

// UseDisk restarts an engine that has no containers, with its data on a Disk.
func (d *Daemon) UseDisk(t testing.TB) *Disk {
	t.Helper()
	d.Stop()
	d.disk = NewDisk(t, filepath.Join(d.dir, "data"))
	d.Restart(t)
	return d.disk
}
