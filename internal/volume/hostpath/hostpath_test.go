package hostpath

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

func newGuard(t *testing.T, mounts *[]*procfs.MountInfo) Guard {
	return Guard{node: "n1", dir: filepath.Join(t.TempDir(), "mounts"), mounts: func() ([]*procfs.MountInfo, error) { return *mounts, nil }}
}

func (g Guard) check(path string) error {
	_, err := g.CheckPath(path)
	return err
}

func allMounts() []*procfs.MountInfo {
	return []*procfs.MountInfo{
		{MountID: 1, Root: "/", MountPoint: "/", MajorMinorVer: "8:1", FSType: "ext4"},
		{MountID: 2, ParentID: 1, Root: "/", MountPoint: "/mnt", MajorMinorVer: "8:2", FSType: "ext4"},
		{MountID: 3, ParentID: 1, Root: "/", MountPoint: "/net", MajorMinorVer: "0:40", FSType: "autofs"},
		{MountID: 4, ParentID: 3, Root: "/", MountPoint: "/net/nas", MajorMinorVer: "0:41", FSType: "nfs4"},
		{MountID: 5, ParentID: 1, Root: "/etc", MountPoint: "/etc", MajorMinorVer: "8:1", FSType: "ext4"},
		{MountID: 6, ParentID: 2, Root: "/docker", MountPoint: "/mnt/docker", MajorMinorVer: "8:2", FSType: "ext4"},
		{MountID: 7, ParentID: 1, Root: "/data/pg", MountPoint: "/srv/pg", MajorMinorVer: "8:1", FSType: "ext4"},
		{MountID: 8, ParentID: 1, Root: "/", MountPoint: "/tmp", MajorMinorVer: "0:30", FSType: "tmpfs"},
		{MountID: 9, ParentID: 2, Root: "/", MountPoint: `/mnt/my\040data`, MajorMinorVer: "0:50", FSType: "nfs4"},
	}
}

func TestAHostPathRequiresTheFileSystemThatHeldIt(t *testing.T) {
	for path, refused := range map[string]bool{"/mnt/my data": true, "/mnt/my data/pg/": true, "/mnt/my data2": false, "/srv/pg": true,
		"/net/nas/app": false, "/mnt/docker/volumes": false, "/etc/app": false, "/tmp/app": false, "/srv/app": false, "/": false} {
		mounts := allMounts()
		g := newGuard(t, &mounts)
		before := g.check(path)
		mounts = mounts[:3]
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

func TestAContainerThatStartedBeforeItsDiskIsDetected(t *testing.T) {
	d := &fsm.Deployment{}
	d.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/mnt/my data/pg", Target: "/data"}}
	later, earlier := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	for name, tt := range map[string]struct {
		device, root string // of the container's mount
		started      time.Time
		want         string
	}{
		"on the share":                 {"0:50", "/pg", later, ""},
		"below the share":              {"8:2", `/my\040data/pg`, later, "/mnt/my data"},
		"below both mounts":            {"8:1", `/mnt/my\040data/pg`, later, "/mnt/my data"},
		"before the share's first use": {"8:2", `/my\040data/pg`, earlier, ""},
		"through a symbolic link":      {"8:1", "/srv/other", later, ""},
	} {
		mounts := allMounts()
		g := newGuard(t, &mounts)
		g.mountsOf = func(int) ([]*procfs.MountInfo, error) {
			return []*procfs.MountInfo{{MountPoint: "/data", MajorMinorVer: tt.device, Root: tt.root}}, nil
		}
		if got := g.Covered(d, func() (int, time.Time) { return 7, tt.started }); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestAVolumeThatBindsAHostPathRequiresItsFileSystem(t *testing.T) {
	d, mounts := &fsm.Deployment{}, allMounts()
	d.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountDriver, Source: "pg", Target: "/data", Options: map[string]string{"type": "none", "o": "bind", "device": "/mnt"}}}
	g := newGuard(t, &mounts)
	before := g.Check(d)
	if mounts = mounts[:1]; before != nil || errs.CodeOf(g.Check(d)) != errs.Conflict {
		t.Errorf("got %v with the disk, and %v without it", before, g.Check(d))
	}
}
