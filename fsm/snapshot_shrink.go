package fsm

import "slices"

// VolumeShrink records that a volume lost most of its content between two snapshots. It is stored in the earlier one.
type VolumeShrink struct {
	Volume string `json:"volume"`
	Size   int64  `json:"size"` // bytes that were left
	At     Time   `json:"at"`   // when the later snapshot finished
}

const (
	// shrinkHold is how long retention keeps the snapshot from before a volume shrank.
	shrinkHold = Time(30 * 24 * hour)
	// maxShrinkHolds limits those snapshots for a volume that is emptied routinely, such as a spool directory.
	maxShrinkHolds = 10
	// minShrinkSize is the size below which a volume must become empty to count, because one small file can halve it.
	minShrinkSize = 64 << 10
)

// KeptUntil returns the time until which retention keeps the earlier snapshot.
func (x VolumeShrink) KeptUntil() Time { return x.At + shrinkHold }

func (x VolumeShrink) holds(now Time) bool { return now < x.KeptUntil() }

func lostMost(before, after int64) bool {
	return before > 0 && after == 0 || before >= minShrinkSize && after < before/2
}

// noteShrinks compares each volume of a new snapshot with its previous one, and marks that snapshot if most of the content is gone.
func (t *tx) noteShrinks(v *VolumeSnapshot) {
	if t.level() < Level9 || v.Trigger == SnapshotRestore || v.Trigger == SnapshotStale { // the user is replacing this data, or it has been replaced
		return
	}
	for _, name := range sortedKeys(v.Sizes) {
		var previous *VolumeSnapshot
		holds := 0
		for _, old := range t.state().VolumeSnapshots(v.Project) {
			if old.Number >= v.Number || old.Node != v.Node || old.Trigger == SnapshotStale || !old.Restorable() || !slices.Contains(old.Volumes, name) {
				continue
			}
			previous = old
			if slices.ContainsFunc(old.Shrunk, func(x VolumeShrink) bool { return x.Volume == name && x.holds(t.now) }) {
				holds++
			}
		}
		// After the snapshot that precedes a restore, the volume has the size that the user asked for.
		if previous == nil || previous.Trigger == SnapshotRestore || holds >= maxShrinkHolds || !lostMost(previous.Sizes[name], v.Sizes[name]) {
			continue
		}
		marked := *previous
		marked.Shrunk = slices.DeleteFunc(slices.Clone(marked.Shrunk), func(x VolumeShrink) bool { return x.Volume == name })
		marked.Shrunk = append(marked.Shrunk, VolumeShrink{Volume: name, Size: v.Sizes[name], At: t.now})
		put(t, tableVolumeSnapshots, &marked, &marked.Indexes)
	}
}

// StillShrunk reports whether a volume that shrank after the snapshot v has neither been restored nor grown back since.
func (s *State) StillShrunk(v *VolumeSnapshot, volume string) bool {
	shrunk := true
	for _, later := range s.VolumeSnapshots(v.Project) {
		size, measured := later.Sizes[volume]
		if later.Number <= v.Number || later.Node != v.Node || later.Trigger == SnapshotStale || !measured {
			continue
		}
		if shrunk = later.Trigger != SnapshotRestore && lostMost(v.Sizes[volume], size); !shrunk {
			break
		}
	}
	return shrunk && slices.Contains(s.SnapshotVolumes(s.Project(v.Project), v.Node), volume)
}
