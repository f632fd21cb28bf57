package node

import (
	"sync/atomic"
	"time"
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
