package node

import (
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"time"

	"kontiki/internal/base/disk"
	"kontiki/inventory"
)

// shortageMemory is how long a node reports a copy that stopped for lack of disk space. It is longer than the retry delay of
// scheduled snapshots, so that the alert stays open while they keep failing.
const shortageMemory = 15 * time.Minute

// diskShortage records when a copy of volume data last stopped at the disk reserve. The free space does not show that: the
// partial copy is deleted, and Docker may use another disk. It is safe for concurrent use.
type diskShortage struct{ last atomic.Pointer[time.Time] }

// record notes a stopped copy, and reports whether it starts a shortage.
func (d *diskShortage) record(now time.Time) (started bool) {
	started = !d.active(now)
	d.last.Store(&now)
	return started
}

func (d *diskShortage) active(now time.Time) bool {
	last := d.last.Load()
	return last != nil && now.Sub(*last) < shortageMemory
}

// copyStopped is called when a copy of volume data stops at the disk reserve.
func (n *Node) copyStopped() {
	if n.shortage.record(time.Now()) {
		n.hints.Notify("", "a copy of volume data stopped for lack of disk space")
	}
}

// checkDockerStorage implements engine.Config.CheckStorage, and remembers the directory for dockerSpace.
func (n *Node) checkDockerStorage(dir string) (mountPoint string, err error) {
	n.dockerVolumes.Store(&dir)
	return n.mounts().CheckPath(dir)
}

// dockerSpace returns the space of the disk with Docker's volumes, or zeros if it is unknown, as for an engine on another machine.
func (n *Node) dockerSpace() (free, total int64) { return n.measureDocker(disk.Space) }

func (n *Node) measureDocker(measure func(dir string) (free, total int64, err error)) (free, total int64) {
	dir := n.dockerVolumes.Load()
	if dir == nil {
		return 0, 0
	}
	for at := *dir; ; at = filepath.Dir(at) { // only root may enter Docker's directory, which has one more level with userns-remap
		free, total, err := measure(at)
		if !errors.Is(err, fs.ErrPermission) || at == filepath.Dir(at) {
			return free, total // zeros on failure
		}
	}
}

// lowInodes returns inventory.Disk.LowInodes.
func (n *Node) lowInodes() bool {
	free, total, _ := disk.Inodes(n.cfg.path("raft")) // zeros on failure, and without a limit
	dockerFree, dockerTotal := n.measureDocker(disk.Inodes)
	return free < total/20 || dockerFree < dockerTotal/20
}

// addDockerDisk adds the space of the disk with Docker's volumes, unless it is the node's own.
func (n *Node) addDockerDisk(d *inventory.Disk) {
	// Two disks of one size differ in their free space.
	if free, total := n.dockerSpace(); total != d.Total || max(free-d.Free, d.Free-free) > total/100 {
		d.DockerFree, d.DockerTotal = free, total
	}
}
