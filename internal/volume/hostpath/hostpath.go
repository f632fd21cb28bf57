// Package hostpath detects that the disk or share with a service's host path, or with Docker's own data, is no longer mounted. Docker
// would accept the empty directory that is left at the mount point.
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
	"time"

	"github.com/prometheus/procfs"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/fault"
)

// Guard remembers the mount points that have held such paths. It never accesses them, because a share can hang.
type Guard struct {
	node, dir string
	mounts    func() ([]*procfs.MountInfo, error)
	mountsOf  func(pid int) ([]*procfs.MountInfo, error)
}

// NewGuard returns the Guard of a node. It stores one file for each mount point in dir.
func NewGuard(node, dir string) Guard {
	return Guard{node, dir, procfs.GetMounts, procfs.GetProcMounts}
}

// escape writes a path as the kernel does in the list of mounts.
var escape = strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).Replace

// writablePath returns the path on the host that a mount writes to, or "".
func writablePath(m fsm.Mount) string {
	source := m.BindDevice()
	if m.Type == fsm.MountHost {
		source = m.Source
	}
	if m.ReadOnly || !filepath.IsAbs(source) {
		return ""
	}
	return source
}

// Check calls CheckPath for each writable host path of the deployment.
func (g Guard) Check(d *fsm.Deployment) error {
	for _, m := range d.Spec.Container.Options().Mounts {
		if source := writablePath(m); source != "" {
			if _, err := g.CheckPath(source); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckPath returns the mount point of the separate file system that holds a path, or "". The error is errs.Conflict if it is not mounted now.
func (g Guard) CheckPath(name string) (mountPoint string, err error) {
	mounts, err := g.mounts()
	if err != nil {
		return "", fmt.Errorf("failed to list the mounted file systems: %w", err)
	}
	for dir := filepath.Clean(name); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		record := g.record(dir)
		_, err := os.Stat(record)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		switch mounted, recorded := hasDataDisk(mounts, dir), err == nil; {
		case mounted && recorded:
			return dir, nil
		case mounted:
			return dir, g.remember(record, dir)
		case recorded:
			return dir, errs.New(errs.Conflict, "%s is unavailable, because nothing is mounted at %s on node %s", name, dir, g.node).
				WithHint("mount it; to use what the directory contains without the mount, delete %s on that node", record)
		}
	}
	return "", nil
}

func (g Guard) record(mountPoint string) string {
	sum := sha256.Sum256([]byte(mountPoint))
	return filepath.Join(g.dir, fmt.Sprintf("%x", sum[:8]))
}

// Covered returns a mount point under which the deployment's running container still has the empty directory, or "". At boot, Docker
// can start a container before a share is mounted, and the container never sees that mount. A disk that is first mounted over a
// running container's directory does not count, because the data is in that directory. process describes the container.
func (g Guard) Covered(d *fsm.Deployment, process func() (pid int, started time.Time)) string {
	for _, m := range d.Spec.Container.Options().Mounts {
		source := writablePath(m)
		if source == "" {
			continue
		}
		mountPoint, err := g.CheckPath(source)
		if err != nil || mountPoint == "" {
			continue
		}
		pid, started := process()
		if recorded, err := os.Stat(g.record(mountPoint)); pid == 0 || err != nil || !recorded.ModTime().Before(started) {
			continue
		}
		host, _ := g.mounts() // without both lists, nothing matches
		own, _ := g.mountsOf(pid)
		for _, below := range host {
			rest, inside := strings.CutPrefix(escape(filepath.Clean(source)), strings.TrimSuffix(below.MountPoint, "/")+"/")
			if inside && len(below.MountPoint) < len(escape(mountPoint)) && slices.ContainsFunc(own, func(o *procfs.MountInfo) bool {
				return o.MountPoint == escape(filepath.Clean(m.Target)) && o.MajorMinorVer == below.MajorMinorVer && o.Root == filepath.Join(below.Root, rest)
			}) {
				return mountPoint
			}
		}
	}
	return ""
}

// hasDataDisk reports whether a separate file system is mounted at dir. That excludes file systems in memory, directories that systemd or
// Docker mounts onto themselves, and the mounts of an automounter's map, which expire.
func hasDataDisk(mounts []*procfs.MountInfo, dir string) bool {
	return slices.ContainsFunc(mounts, func(m *procfs.MountInfo) bool {
		return m.MountPoint == escape(dir) && !strings.HasSuffix(m.FSType, "tmpfs") && !slices.ContainsFunc(mounts, func(parent *procfs.MountInfo) bool {
			return parent.MountID == m.ParentID && (parent.MajorMinorVer == m.MajorMinorVer && m.Root == filepath.Join(parent.Root, strings.TrimPrefix(m.MountPoint, parent.MountPoint)) || parent.FSType == "autofs")
		})
	})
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
