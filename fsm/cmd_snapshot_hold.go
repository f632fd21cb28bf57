package fsm

import (
	"slices"

	"kontiki/errs"
)

// SnapshotHold reports that a node no longer has the newest snapshot that it created, but has older files. Its disk was probably
// restored from an image, with the volumes. Retention then keeps the snapshot as it does after a loss of content.
type SnapshotHold struct {
	Ref SnapshotRef `cbor:"ref"`
}

// Kind implements Body.
func (SnapshotHold) Kind() Kind { return "snapshot.hold" }

func init() {
	registerAt(Level9, false, applySnapshotHold, func(b SnapshotHold) string { return b.Ref.Project })
}

func applySnapshotHold(t *tx, _ Command, b SnapshotHold) (any, error) {
	old := t.state().VolumeSnapshot(b.Ref.Project, b.Ref.Number)
	if old == nil || old.Ref() != b.Ref || old.Status != SnapshotComplete {
		return nil, errs.New(errs.StaleReport, "outdated report: snapshot %d of project %q no longer exists", b.Ref.Number, clip(b.Ref.Project))
	}
	here := presentOn(t.state().Project(old.Project).Volumes, old.Node) // a volume that has moved or failed over is newer than the snapshot
	for _, name := range old.Volumes {
		if old.inLineage(name) && slices.Contains(here, name) {
			t.markShrunk(t.state().VolumeSnapshot(old.Project, old.Number), VolumeShrink{Volume: name, Size: old.Sizes[name], RolledBack: true})
		}
	}
	return nil, nil
}

// RestoredSince reports whether a volume has been restored after the snapshot v.
func (s *State) RestoredSince(v *VolumeSnapshot, volume string) bool {
	// The snapshot after a restore also has the node's other volumes.
	replaced := slices.Contains(v.Discarded, volume) ||
		slices.ContainsFunc(s.Project(v.Project).Volumes, func(r VolumeRecord) bool { return r.Name == volume && r.Base >= v.Number })
	restored := slices.ContainsFunc(s.Project(v.Project).Volumes, func(r VolumeRecord) bool { return r.Name == volume && r.RestoredAt >= v.CreatedAt })
	return replaced && (restored || slices.ContainsFunc(s.VolumeSnapshots(v.Project), func(later *VolumeSnapshot) bool {
		return later.Number > v.Number && later.Trigger == SnapshotPostRestore && slices.Contains(later.Volumes, volume)
	}))
}
