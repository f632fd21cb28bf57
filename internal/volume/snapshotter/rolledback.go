package snapshotter

import (
	"context"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// reportRollback detects that this node's disk was restored from an earlier image. Its volumes then look intact, and snapshots of
// them would displace the newer data. It must run before the node creates a snapshot or repairs its copies.
func (m *Snapshotter) reportRollback(ctx context.Context) error {
	if empty, err := m.Store.Blobs.IsEmpty(); empty || err != nil { // a deleted store says nothing about the volumes
		return nil
	}
	if err := m.CatchUp(ctx); err != nil {
		return err
	}
	s := m.Replica.State()
	for p := range s.Projects("") {
		v := newestOwn(s, p, m.Node)
		if v == nil || !s.Has(feature.SafetySnapshots) {
			continue
		}
		if _, err := m.Store.Blobs.Stat(v.Root); errs.CodeOf(err) != errs.NotFound {
			continue
		}
		m.Logger.Warn("this node lacks a snapshot that it created; its disk may have been restored from an earlier image", "project", p.Name, "snapshot", v.Number)
		if _, err := m.commit(ctx, fsm.SnapshotHold{Ref: v.Ref()}); err != nil && errs.CodeOf(err) != errs.StaleReport {
			return err
		}
	}
	return nil
}

// newestOwn returns the newest snapshot that a node has created of volumes that it still has, if it should have a copy.
func newestOwn(s *fsm.State, p *fsm.Project, node string) *fsm.VolumeSnapshot {
	for _, v := range slices.Backward(s.VolumeSnapshots(p.Name)) {
		if v.Node == node && v.Status == fsm.SnapshotComplete && v.Trigger != fsm.SnapshotStale && v.Recovered == nil {
			if slices.Contains(v.Copies, node) && len(s.SnapshotVolumes(p, node)) > 0 {
				return v
			}
			break
		}
	}
	return nil
}
