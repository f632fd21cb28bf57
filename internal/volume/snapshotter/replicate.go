package snapshotter

import (
	"context"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/loop"
)

// confirmTimeout limits each request to the leader that outlasts the caller of Replicate.
const confirmTimeout = 10 * time.Second

// Replicate orders a scheduled snapshot of the data that some volumes on this node have now, even if ctx is done. It then waits
// until another node or S3 has that snapshot, unless there is neither. If that fails, the error has the code errs.Unavailable if a
// failover may have replaced the data, and otherwise errs.Conflict.
func (m *Snapshotter) Replicate(ctx context.Context, project string, volumes []string) error {
	p := m.Replica.State().Project(project)
	if p == nil || len(volumes) == 0 {
		return nil
	}
	failed := m.awaitReplica(ctx, p, volumes)
	if failed == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmTimeout)
	defer cancel()
	if m.CatchUp(ctx) != nil {
		return errs.New(errs.Unavailable, "node %s lost contact with the cluster before the data had a copy", m.Node)
	}
	s := m.Replica.State()
	if p = s.Project(project); p != nil && p.Failover != nil && p.Failover.From == m.Node && (p.Failover.Active() || !m.owns(s, project, volumes)) {
		return errs.New(errs.Unavailable, "the project failed over from node %s before the data had a copy", m.Node)
	}
	return errs.New(errs.Conflict, "%s", errs.From(failed).Message)
}

// owns reports whether the current data of the volumes is on this node.
func (m *Snapshotter) owns(s *fsm.State, project string, volumes []string) bool {
	p := s.Project(project)
	return p != nil && containsAll(s.SnapshotVolumes(p, m.Node), volumes)
}

func containsAll(set, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(set, name) })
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
			newer := v.Number > p.LastSnapshot
			switch usable := newer && v.Status == fsm.SnapshotComplete && containsAll(v.Volumes, volumes); {
			case v.Node != m.Node || v.Recovered != nil:
			case usable && v.Replicated() || newer && !hasDestination(s, p.Name, m.Node):
				return nil
			case v.Status == fsm.SnapshotPending || usable:
				waiting = true // an order has no effect while another snapshot is pending
			case newer && v.Trigger == fsm.SnapshotSchedule:
				unusable = v
			}
		}
		switch self := s.Node(m.Node); {
		case !m.owns(s, p.Name, volumes):
			return errs.New(errs.Conflict, "the volumes are no longer on node %s", m.Node)
		case waiting:
		case unusable != nil && unusable.Status == fsm.SnapshotFailed:
			return errs.New(errs.Conflict, "snapshot %d failed: %s", unusable.Number, unusable.Error)
		case unusable != nil:
			return errs.New(errs.Conflict, "snapshot %d omits a volume, so create one with kontiki volume snapshot %s --no-hook", unusable.Number, p.Name)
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

// hasDestination reports whether S3 or another node can receive a node's snapshots of a project.
func hasDestination(s *fsm.State, project, node string) bool {
	for n := range s.Nodes() {
		if n.ID != node && (n.State == fsm.NodeReady || n.State == fsm.NodeAway) {
			return true
		}
	}
	return s.Settings().SnapshotsTo != "" && s.S3Project() != project
}
