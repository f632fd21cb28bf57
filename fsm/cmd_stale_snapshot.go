package fsm

import (
	"slices"

	"kontiki/errs"
)

// SnapshotStale is the trigger of a snapshot of stale volumes.
const SnapshotStale SnapshotTrigger = "stale"

// StaleVolumeSnapshot requests a snapshot of a stale volume and of those that were set aside with it. Their data can then be
// exported or restored like that of any snapshot. Its result is a SnapshotsCreated.
type StaleVolumeSnapshot StaleVolumeDelete

// Kind implements Body.
func (StaleVolumeSnapshot) Kind() Kind { return "volume.snapshot_stale" }

func init() {
	registerAt(Level9, true, applyStaleVolumeSnapshot, func(b StaleVolumeSnapshot) string { return b.Project })
}

func (b StaleVolumeSnapshot) changes(s *State) []string { return StaleVolumeDelete(b).changes(s) }

// SetAsideWith reports whether two stale volumes were set aside together, so that their data is consistent.
func (v StaleVolume) SetAsideWith(other StaleVolume) bool {
	return v.Node == other.Node && v.Since == other.Since && v.Reason == other.Reason
}

func applyStaleVolumeSnapshot(t *tx, _ Command, b StaleVolumeSnapshot) (any, error) {
	s := t.state()
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	i := slices.IndexFunc(p.StaleVolumes, StaleVolumeDelete(b).matches)
	if i < 0 || p.StaleVolumes[i].Deleting {
		return nil, errs.New(errs.NotFound, "the specified stale volume was not found in project %q", p.Name).WithHint("list its volumes: kontiki volume list %s", p.Name)
	}
	if err := s.checkRestoreBlocks(p); err != nil {
		return nil, err
	}
	if err := s.checkReady(b.Node); err != nil {
		return nil, err
	}
	v := VolumeSnapshot{Project: p.Name, Node: b.Node, Trigger: SnapshotStale, MaxPause: MaxSnapshotPause, Generations: map[string]uint64{}}
	for _, x := range p.StaleVolumes {
		if !x.Deleting && x.SetAsideWith(p.StaleVolumes[i]) {
			v.Volumes, v.Generations[x.Name] = with(v.Volumes, x.Name), x.Generation
			v.setWriter(x.Name, x.WrittenBy)
		}
	}
	v.Generations[b.Name], v.Discarded = b.Generation, v.Volumes
	return SnapshotsCreated{Numbers: []uint64{t.addSnapshot(v)}}, nil
}
