//go:build faults

package snapshot

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// PostgreSQL writes a file, closes it, and opens it again for the checkpoint's fsync. That call must report a write error, even
// if a snapshot caused the write. The disk is a loop device whose backing file cannot grow, so this test requires root.
func TestSnapshotDoesNotHideWriteErrors(t *testing.T) {
	f, backing := newFixture(t), t.TempDir()
	run := func(name string, args ...string) {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
	}
	mount := func(dir string, args ...string) {
		run("mount", append(args, dir)...)
		t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	}
	image := filepath.Join(backing, "image")
	mount(backing, "-t", "tmpfs", "-o", "size=2m", "tmpfs")
	run("mkfs.ext4", "-q", "-O", "^has_journal", image, "64m")
	mount(f.path(""), "-o", "loop,errors=continue", image)
	f.write("table", 0, random(16<<20))
	f.settle()
	usual := quickPass
	quickPass = 0 // the second pass finds no dirty pages
	t.Cleanup(func() { quickPass = usual })
	r := f.create("", func() {})
	if skipped := f.skipped(r.Root); len(skipped) > 0 {
		t.Errorf("the next snapshot would skip %q, although the disk has other content", skipped)
	}
	file, err := os.OpenFile(f.path("table"), os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	if err := file.Sync(); !errors.Is(err, unix.EIO) && !errors.Is(err, unix.ENOSPC) {
		t.Errorf("fsync returned %v", err)
	}
}
