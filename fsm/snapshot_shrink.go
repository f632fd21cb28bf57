package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// VolumeShrink records that a volume lost most of its content between two snapshots. It is stored in the earlier one.
type VolumeShrink struct {
	Volume string `json:"volume"`
	Size   int64  `json:"size"` // bytes that were left
	At     Time   `json:"at"`   // when the later snapshot finished
	// RolledBack means that the volume may have returned to earlier content instead; see SnapshotHold.
	RolledBack bool `json:"rolled_back,omitempty"`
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

// inLineage reports whether the volume's current data descends from the snapshot. Comparing only such snapshots keeps a
// restore of less data from looking like a loss.
func (v *VolumeSnapshot) inLineage(volume string) bool {
	return v.Trigger != SnapshotStale && slices.Contains(v.Volumes, volume) && !slices.Contains(v.Discarded, volume)
}

// noteShrinks compares each volume of a new snapshot with its previous one, and marks that snapshot if most of the content is gone.
// If that snapshot is only in a bucket that is no longer configured, the last one that can be read is compared too.
func (t *tx) noteShrinks(v *VolumeSnapshot) {
	if !t.has(feature.SafetySnapshots) {
		return
	}
	for _, name := range sortedKeys(v.Sizes) {
		if !v.inLineage(name) {
			continue
		}
		var readable, previous *VolumeSnapshot
		holds := 0
		for _, old := range t.state().VolumeSnapshots(v.Project) {
			if old.Number >= v.Number || old.Node != v.Node || !old.Restorable() || !old.inLineage(name) {
				continue
			}
			if previous = old; t.state().HasCopy(old) {
				readable = old
			}
			if slices.ContainsFunc(old.Shrunk, func(x VolumeShrink) bool { return x.Volume == name && x.holds(t.now) }) {
				holds++
			}
		}
		for _, old := range slices.Compact([]*VolumeSnapshot{readable, previous}) {
			if old != nil && old.SizesOmitWAL && holds < maxShrinkHolds && lostMost(old.Sizes[name], v.Sizes[name]) {
				t.markShrunk(old, VolumeShrink{Volume: name, Size: v.Sizes[name]})
				holds++
			}
		}
	}
}

// markShrunk records what has happened to a volume since the snapshot, and when.
func (t *tx) markShrunk(old *VolumeSnapshot, mark VolumeShrink) {
	v := *old
	v.Shrunk = slices.DeleteFunc(slices.Clone(v.Shrunk), func(x VolumeShrink) bool { return x.Volume == mark.Volume && x.RolledBack == mark.RolledBack })
	mark.At = max(t.now, v.FinishedAt+Time(t.state().UptimeSince(v.Uptime))) // the node's clock may be behind
	v.Shrunk = append(v.Shrunk, mark)
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
}

// StillShrunk reports whether a volume that shrank after the snapshot v has neither been restored nor grown back since.
func (s *State) StillShrunk(v *VolumeSnapshot, volume string) bool {
	shrunk := false
	for _, later := range s.VolumeSnapshots(v.Project) {
		size, measured := later.Sizes[volume]
		if later.Number <= v.Number || later.Node != v.Node || !measured || !later.inLineage(volume) {
			continue
		}
		lost := lostMost(v.Sizes[volume], size)
		if !lost && !shrunk && !s.HasCopy(later) {
			continue // v is still the last readable snapshot from before the loss
		}
		if shrunk = lost; !shrunk {
			break
		}
	}
	return shrunk && v.SizesOmitWAL && v.inLineage(volume) && slices.Contains(s.SnapshotVolumes(s.Project(v.Project), v.Node), volume)
}
