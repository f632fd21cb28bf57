package snapshotter

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// confirmTimeout limits each request to the leader that outlasts the caller of Replicate.
const confirmTimeout = 10 * time.Second

// Replicate orders a scheduled snapshot of the data that the project's volumes on this node have now, even if ctx is done. It then waits
// until another node or S3 has that snapshot, unless there is neither. If that fails, the error has the code errs.Unavailable if a
// failover may have replaced the data, and otherwise errs.Conflict.
func (m *Snapshotter) Replicate(ctx context.Context, project string) error {
	s := m.Replica.State()
	p := s.Project(project)
	if p == nil || len(s.SnapshotVolumes(p, m.Node)) == 0 {
		return nil
	}
	volumes := s.SnapshotVolumes(p, m.Node)
	failed := m.awaitReplica(ctx, p, volumes)
	if failed == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
	defer cancel()
	if m.CatchUp(ctx) != nil {
		return errs.New(errs.Unavailable, "node %s lost contact with the cluster before the data had a copy", m.Node)
	}
	s = m.Replica.State()
	if p = s.Project(project); p != nil && p.Failover != nil && p.Failover.From == m.Node && (p.Failover.Active() || !slices.Equal(s.SnapshotVolumes(p, m.Node), volumes)) {
		return errs.New(errs.Unavailable, "the project failed over from node %s before the data had a copy", m.Node)
	}
	return errs.New(errs.Conflict, "%s", errs.From(failed).Message)
}

// awaitReplica does the work of Replicate. Any snapshot after p.LastSnapshot will do, because this node has yet to start it.
func (m *Snapshotter) awaitReplica(ctx context.Context, p *fsm.Project, volumes []string) error {
	order := func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
		defer cancel()
		_, err := m.commit(ctx, fsm.SnapshotOrder{Project: p.Name, Node: m.Node})
		return err
	}
	if err := order(); err != nil && !errs.Transient(err) {
		return err
	}
	for range (loop.Pace{Interval: time.Second, MinDelay: pollInterval / 4, Changed: m.Replica.Changed}).Passes(ctx) {
		s := m.Replica.State()
		var waiting bool
		var unusable *fsm.VolumeSnapshot
		for _, v := range s.VolumeSnapshots(p.Name) {
			switch newer := v.Number > p.LastSnapshot; {
			case v.Node != m.Node || v.Recovered != nil:
			case newer && (covers(v, volumes) && v.Replicated() || !hasDestination(s, m.Node)):
				return nil
			case v.Status == fsm.SnapshotPending || newer && covers(v, volumes):
				waiting = true // an order has no effect while another snapshot is pending
			case newer && v.Trigger == fsm.SnapshotSchedule:
				unusable = v
			}
		}
		switch self := s.Node(m.Node); {
		case waiting:
		case unusable != nil:
			return errs.New(errs.Conflict, "snapshot %d failed: %s", unusable.Number, cmp.Or(unusable.Error, "it lacks a volume"))
		case self == nil || self.State != fsm.NodeReady && self.State != fsm.NodeAway:
			return errs.New(errs.Conflict, "node %s is not ready", m.Node)
		case self.State == fsm.NodeReady:
			if err := order(); err != nil && !errs.Transient(err) {
				return err
			}
		}
	}
	return errs.New(errs.Conflict, "the snapshot is still being created or copied")
}

// hasDestination reports whether S3 or another node can receive the snapshots of a node.
func hasDestination(s *fsm.State, node string) bool {
	for n := range s.Nodes() {
		if n.ID != node && (n.State == fsm.NodeReady || n.State == fsm.NodeAway) {
			return true
		}
	}
	return s.Settings().SnapshotsTo != ""
}
