// Package hostpath detects that the disk or share with a service's host path is no longer mounted. Docker would accept the empty
// directory that is left at the mount point.
package hostpath

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// Guard remembers the mount points that have held writable host paths. It never accesses them, because a share can hang.
type Guard struct {
	node, dir string
	mounts    func() ([]*procfs.MountInfo, error)
}

// NewGuard returns the Guard of a node. It stores one file for each mount point in dir.
func NewGuard(node, dir string) Guard { return Guard{node, dir, procfs.GetMounts} }

// escape writes a path as the kernel does in the list of mounts.
var escape = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace

// Check returns errs.Conflict if a writable host path of the deployment has been on a file system that is not mounted now.
func (g Guard) Check(d *fsm.Deployment) error {
	for _, m := range d.Spec.Container.Options().Mounts {
		if m.Type == fsm.MountHost && !m.ReadOnly {
			if err := g.check(m.Source); err != nil {
				return err
			}
		}
	}
	return nil
}

func (g Guard) check(path string) error {
	mounts, err := g.mounts()
	if err != nil {
		return fmt.Errorf("failed to list the mounted file systems: %w", err)
	}
	mountedAt := func(dir string) *procfs.MountInfo {
		for _, m := range slices.Backward(mounts) {
			if m.MountPoint == escape(dir) {
				return m
			}
		}
		return nil
	}
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		sum := sha256.Sum256([]byte(dir))
		record := filepath.Join(g.dir, fmt.Sprintf("%x", sum[:8]))
		_, err := os.Stat(record)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		switch m, recorded := mountedAt(dir), err == nil; {
		case m == nil && recorded:
			return errs.New(errs.Conflict, "host path %s is unavailable, because nothing is mounted at %s on node %s", path, dir, g.node).
				WithHint("mount it; if the data is no longer on a separate file system, delete %s on that node", record)
		case m != nil && !recorded && isDataDisk(m, mountedAt("/")):
			return g.remember(record, dir)
		case m != nil:
			return nil
		}
	}
	return nil
}

// isDataDisk excludes file systems in memory, and the parts of the root file system that systemd mounts again for a service.
func isDataDisk(m, root *procfs.MountInfo) bool {
	return !strings.HasSuffix(m.FSType, "tmpfs") && (root == nil || m.MajorMinorVer != root.MajorMinorVer)
}

func (g Guard) remember(record, dir string) error {
	if err := fault.Point("hostpath.record.before"); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(g.dir, 0o700), disk.Replace(record, []byte(dir+"\n")), disk.SyncDir(filepath.Dir(g.dir))); err != nil {
		return fmt.Errorf("failed to record the mount point %s: %w", dir, err)
	}
	return fault.Point("hostpath.record.after")
}
