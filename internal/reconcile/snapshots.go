package reconcile

import "kontiki/fsm"

// planStalledSnapshots fails the pending snapshots of nodes that have been unreachable for longer than a reboot takes. A pending snapshot
// suspends the expiry of its project's WAL and of its files in S3, and commands wait for it.
func (p *planner) planStalledSnapshots() {
	for _, n := range p.nodes {
		if n.State != fsm.NodeLost || p.o.Silent[n.ID] < 10*p.settings.NodeLost.Std() {
			continue
		}
		for _, v := range p.s.VolumeSnapshots("") {
			if v.Node == n.ID && v.Status == fsm.SnapshotPending && v.Trigger != fsm.SnapshotRestore { // a restore waits for its node
				p.emit(fsm.SnapshotReport{Ref: v.Ref(), Error: "node " + n.ID + " is unreachable"})
			}
		}
	}
}
