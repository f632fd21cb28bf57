package fsm

import (
	"cmp"
	"slices"

	"kontiki/internal/base/feature"
)

// VolumeShrink records that a volume lost most of its content after a snapshot. It is stored in that snapshot.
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
	// maxDecline is how long a decline of a volume's size may take to count as one loss.
	maxDecline = Time(24 * hour)
	// minShrinkSize is the size below which a volume must become empty to count, because one small file can halve it.
	minShrinkSize = 64 << 10
)

// KeptUntil returns the time until which retention keeps the earlier snapshot.
func (x VolumeShrink) KeptUntil() Time { return x.At + shrinkHold }

func (x VolumeShrink) holds(now Time) bool { return now < x.KeptUntil() }

func lostMost(before, after int64) bool {
	return before > 0 && after == 0 || before >= minShrinkSize && after < before/2
}

// declined reports whether a volume has lost more than its size usually varies.
func declined(before, after int64) bool { return after < before/10*9 }

// inLineage reports whether the volume's current data descends from the snapshot. Comparing only such snapshots keeps a
// restore of less data from looking like a loss.
func (v *VolumeSnapshot) inLineage(volume string) bool {
	return v.Trigger != SnapshotStale && slices.Contains(v.Volumes, volume) && !slices.Contains(v.Discarded, volume)
}

// noteShrinks compares each volume of a new snapshot with its previous one, and marks that snapshot if most of the content is gone.
// If that snapshot is only in a bucket that is no longer configured, the last one that can be read is compared too. So is the last one
// from before a decline, because a deletion may span snapshots.
func (t *tx) noteShrinks(v *VolumeSnapshot) {
	if !t.has(feature.SafetySnapshots) {
		return
	}
	for _, name := range sortedKeys(v.Sizes) {
		if !v.inLineage(name) {
			continue
		}
		var peak, readable, previous *VolumeSnapshot
		for _, old := range t.earlierSnapshots(v, name) {
			if previous == nil || !declined(previous.Sizes[name], old.Sizes[name]) || old.FinishedAt > peak.FinishedAt+maxDecline {
				peak = old
			}
			if previous = old; t.state().HasCopy(old) {
				readable = old
			}
		}
		if peak != nil && peak.shrinkOf(name, t.now) >= 0 {
			peak = nil // do not extend its alert
		}
		for _, old := range slices.Compact([]*VolumeSnapshot{peak, readable, previous}) {
			if old != nil && old.SizesOmitWAL && lostMost(old.Sizes[name], v.Sizes[name]) {
				t.limitShrinkHolds(v, name)
				t.markShrunk(t.state().VolumeSnapshot(old.Project, old.Number), VolumeShrink{Volume: name, Size: v.Sizes[name]})
			}
		}
	}
}

// earlierSnapshots returns the restorable snapshots of the same node from which a volume of v descends, oldest first.
func (t *tx) earlierSnapshots(v *VolumeSnapshot, volume string) []*VolumeSnapshot {
	return slices.DeleteFunc(t.state().VolumeSnapshots(v.Project), func(old *VolumeSnapshot) bool {
		return old.Number >= v.Number || old.Node != v.Node || !old.Restorable() || !old.inLineage(volume)
	})
}

// shrinkOf returns the index of the mark that keeps the snapshot because the volume has shrunk, or -1.
func (v *VolumeSnapshot) shrinkOf(volume string, now Time) int {
	return slices.IndexFunc(v.Shrunk, func(x VolumeShrink) bool { return x.Volume == volume && !x.RolledBack && x.holds(now) })
}

// limitShrinkHolds makes room for another mark among the snapshots before v. It releases the newest of those with the least data.
func (t *tx) limitShrinkHolds(v *VolumeSnapshot, volume string) {
	held := slices.DeleteFunc(t.earlierSnapshots(v, volume), func(old *VolumeSnapshot) bool { return old.shrinkOf(volume, t.now) < 0 })
	if len(held) < maxShrinkHolds {
		return
	}
	slices.Reverse(held)
	least := *slices.MinFunc(held, func(a, b *VolumeSnapshot) int { return cmp.Compare(a.Sizes[volume], b.Sizes[volume]) })
	i := least.shrinkOf(volume, t.now)
	least.Shrunk = slices.Concat(least.Shrunk[:i], least.Shrunk[i+1:])
	put(t, tableVolumeSnapshots, &least, &least.Indexes)
}

// beforeShrink returns the number of the oldest snapshot that is kept because one of the volumes lost most of its content, if v
// still lacks that content. Otherwise it returns 0.
func beforeShrink(snapshots []*VolumeSnapshot, v *VolumeSnapshot, volumes []string) uint64 {
	for _, old := range snapshots {
		if old.Number < v.Number && old.Restorable() && slices.ContainsFunc(old.Shrunk, func(x VolumeShrink) bool {
			size, measured := v.Sizes[x.Volume]
			return !x.RolledBack && x.holds(v.FinishedAt) && slices.Contains(volumes, x.Volume) && old.inLineage(x.Volume) && measured && lostMost(old.Sizes[x.Volume], size)
		}) {
			return old.Number
		}
	}
	return 0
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
		if !lost && !shrunk && (!s.HasCopy(later) || declined(v.Sizes[volume], size)) {
			continue // v is still the last readable snapshot from before the loss began
		}
		if shrunk = lost; !shrunk {
			break
		}
	}
	return shrunk && v.SizesOmitWAL && v.inLineage(volume) && slices.Contains(s.SnapshotVolumes(s.Project(v.Project), v.Node), volume)
}
