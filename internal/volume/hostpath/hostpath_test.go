package hostpath

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

func newGuard(t *testing.T, mounts *[]*procfs.MountInfo) Guard {
	return Guard{node: "n1", dir: filepath.Join(t.TempDir(), "mounts"), mounts: func() ([]*procfs.MountInfo, error) { return *mounts, nil }}
}

func allMounts() []*procfs.MountInfo {
	return []*procfs.MountInfo{
		{MountPoint: "/", MajorMinorVer: "8:1", FSType: "ext4"},
		{MountPoint: "/mnt", MajorMinorVer: "8:2", FSType: "ext4"},
		{MountPoint: "/etc", MajorMinorVer: "8:1", FSType: "ext4"},
		{MountPoint: "/tmp", MajorMinorVer: "0:30", FSType: "tmpfs"},
		{MountPoint: `/mnt/my\040data`, MajorMinorVer: "0:50", FSType: "nfs4"},
	}
}

func TestAHostPathRequiresTheFileSystemThatHeldIt(t *testing.T) {
	for path, refused := range map[string]bool{"/mnt/my data": true, "/mnt/my data/pg/": true, "/mnt/my data2": false, "/etc/app": false, "/tmp/app": false, "/srv/app": false, "/": false} {
		mounts := allMounts()
		g := newGuard(t, &mounts)
		before := g.check(path)
		mounts = mounts[:2]
		unmounted := g.check(path)
		mounts = allMounts()
		if again := g.check(path); before != nil || again != nil || (unmounted != nil) != refused {
			t.Errorf("%s: got %v at first, %v without the mount, and %v with it", path, before, unmounted, again)
		}
	}
}

func TestTheHintAcceptsAMountThatIsGone(t *testing.T) {
	mounts := allMounts()
	g := newGuard(t, &mounts)
	if err := g.check("/mnt/pg"); err != nil {
		t.Fatal(err)
	}
	mounts = mounts[:1]
	_, record, _ := strings.Cut(errs.From(g.check("/mnt/uploads")).Hint, "delete ")
	if err := errors.Join(os.Remove(strings.TrimSuffix(record, " on that node")), g.check("/mnt/pg")); err != nil {
		t.Error(err)
	}
}

func TestAFailedRecordIsRetried(t *testing.T) {
	for _, point := range []string{"hostpath.record.before", "hostpath.record.after"} {
		mounts := allMounts()
		g := newGuard(t, &mounts)
		if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
			t.Fatal(err)
		}
		failed := g.check("/mnt/pg")
		if err := errors.Join(fault.Arm("", ""), g.check("/mnt/pg")); err != nil || !errors.Is(failed, fault.ErrInjected) {
			t.Errorf("%s: got %v, and then %v", point, failed, err)
		}
		if mounts = mounts[:1]; errs.CodeOf(g.check("/mnt/pg")) != errs.Conflict {
			t.Errorf("%s: the mount point was not recorded", point)
		}
	}
}
