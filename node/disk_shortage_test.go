package node

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/inventory"
)

func TestDiskShortageEndsAfterItsLastCopy(t *testing.T) {
	var d diskShortage
	now := time.Now()
	if d.active(now) || !d.record(now) || d.record(now.Add(time.Minute)) {
		t.Error("only the first stopped copy must start a shortage")
	}
	if !d.active(now.Add(shortageMemory)) || d.active(now.Add(shortageMemory+time.Minute)) {
		t.Errorf("a shortage must end %s after the last stopped copy", shortageMemory)
	}
}

func TestACopyThatStopsAtTheReserveIsReported(t *testing.T) {
	t.Parallel()
	cfg, _ := initNode(t, "n1")
	n := start(t, cfg)
	n.snapshots.Store.Space = func() (free, total int64, err error) { return 1 << 30, 100 << 30, nil }
	if err := n.snapshots.Store.Fetch(t.Context(), "sha256:"+strings.Repeat("a", 64), map[string]bool{}, nil, nil); errs.CodeOf(err) != errs.DiskFull {
		t.Fatalf("the copy ended with %v", err)
	}
	await(t, "the node to report it", func() error {
		r, err := n.localInventory(t.Context(), inventory.Query{})
		if err == nil && !r.Disk.CopyStopped {
			err = errors.New("no stopped copy is reported")
		}
		return err
	})
}

func TestDockerDiskIsMeasuredAboveUnreadableDirectories(t *testing.T) {
	var n Node
	root := filepath.Join(t.TempDir(), "docker")
	volumes := filepath.Join(root, "165536.165536", "volumes")
	n.dockerVolumes.Store(&volumes)
	if _, total := n.dockerSpace(); total != 0 {
		t.Errorf("a directory that is not on this machine has a disk of %d bytes", total)
	}
	if err := os.Mkdir(root, 0); err != nil {
		t.Fatal(err)
	}
	dropCapabilities(t)
	if _, total := n.dockerSpace(); total == 0 {
		t.Error("the disk was not measured")
	}
}

// dropCapabilities makes file permissions apply to the test's goroutine, even if it runs as root.
func dropCapabilities(t *testing.T) {
	t.Helper()
	runtime.LockOSThread()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var held [2]unix.CapUserData
	if err := unix.Capget(&header, &held[0]); err != nil {
		t.Fatal(err)
	}
	dropped := held
	dropped[0].Effective = 0
	if err := unix.Capset(&header, &dropped[0]); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Capset(&header, &held[0]); err != nil {
			t.Fatal(err)
		}
		runtime.UnlockOSThread()
	})
}
