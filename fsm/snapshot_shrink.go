package fsm

import (
	"math"
	"slices"

	"kontiki/internal/base/feature"
)

// VolumeShrink records that a volume lost most of its content after a snapshot. It is stored in that snapshot.
type VolumeShrink struct {
	Volume string `json:"volume"`
	Size   int64  `json:"size"` // bytes that were left
	At     Time   `json:"at"`   // when the later snapshot finished
	// Reinitialized means that the volume has a new database instead of the earlier one, whatever its size.
	Reinitialized bool `json:"reinitialized,omitempty"`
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

// reinitialized reports whether a database that was created at the time before has been replaced since the time seen by one that
// was created at the time after. The creation time of a volume without a database is 0.
func reinitialized(before, seen, after Time) bool { return before != 0 && after > max(before, seen) }

// initializedAt returns the reported creation time of the database in a volume, or 0 if it does not identify the data. Each member
// of a replicated database has its own, and a snapshot hook may write a new copy of a database each time.
func (t *tx) initializedAt(project, volume string, reported Time) Time {
	s := t.state()
	if p := s.Project(project); p != nil && s.SnapshotPolicy(p).Hook != nil && s.SnapshotPolicy(p).Hook.Volume == volume {
		return 0
	}
	if !t.has(feature.SafetySnapshots) || s.GroupOfVolume(project, volume) != nil {
		return 0
	}
	return max(reported, 0)
}

// reinitializedSince reports whether v has another database in the volume than the earlier snapshot.
func (v *VolumeSnapshot) reinitializedSince(old *VolumeSnapshot, volume string) bool {
	return reinitialized(old.Initialized[volume], old.CreatedAt, v.Initialized[volume])
}

// lacksDataOf reports whether v has lost most of what the earlier snapshot has in the volume.
func (v *VolumeSnapshot) lacksDataOf(old *VolumeSnapshot, volume string) bool {
	size, measured := v.Sizes[volume]
	return measured && lostMost(old.Sizes[volume], size) || v.reinitializedSince(old, volume)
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
		var marked []uint64
		for _, old := range []*VolumeSnapshot{peak, readable, previous} {
			if old != nil && old.SizesOmitWAL && v.lacksDataOf(old, name) && !slices.Contains(marked, old.Number) {
				marked = append(marked, old.Number)
				t.markShrunk(t.state().VolumeSnapshot(old.Project, old.Number), VolumeShrink{Volume: name, Size: v.Sizes[name], Reinitialized: v.reinitializedSince(old, name)})
			}
		}
		if len(marked) > 0 {
			t.limitShrinkHolds(v, name, marked)
		}
	}
}

// earlierSnapshots returns the restorable snapshots from which a volume of v descends, oldest first.
func (t *tx) earlierSnapshots(v *VolumeSnapshot, volume string) []*VolumeSnapshot {
	p := t.state().Project(v.Project)
	return slices.DeleteFunc(t.state().VolumeSnapshots(v.Project), func(old *VolumeSnapshot) bool {
		return old.Number >= v.Number || !old.Restorable() || !p.inHistory(old, v.Node, volume)
	})
}

// shrinkOf returns the index of the mark that keeps the snapshot because the volume has shrunk, or -1.
func (v *VolumeSnapshot) shrinkOf(volume string, now Time) int {
	return slices.IndexFunc(v.Shrunk, func(x VolumeShrink) bool { return x.Volume == volume && !x.RolledBack && x.holds(now) })
}

// limitShrinkHolds releases the snapshots before v that exceed the limit, other than those that have just been marked.
func (t *tx) limitShrinkHolds(v *VolumeSnapshot, volume string, marked []uint64) {
	held := slices.DeleteFunc(t.earlierSnapshots(v, volume), func(old *VolumeSnapshot) bool {
		return old.shrinkOf(volume, t.now) < 0 || slices.Contains(marked, old.Number)
	})
	for _, old := range surplusHolds(held, maxShrinkHolds-len(marked), func(old *VolumeSnapshot) int64 { return old.Sizes[volume] }) {
		c, i := *old, old.shrinkOf(volume, t.now)
		c.Shrunk = slices.Concat(c.Shrunk[:i], c.Shrunk[i+1:])
		put(t, tableVolumeSnapshots, &c, &c.Indexes)
	}
}

// surplusHolds returns which of the copies, oldest first, to release so that limit remain, which is at least 2. It keeps the oldest,
// the largest, and those that are largest relative to the earlier ones, so that later routine shrinks do not displace a real loss.
func surplusHolds[T any](held []*T, limit int, size func(*T) int64) (surplus []*T) {
	held = slices.Clone(held)
	for len(held) > limit {
		largest, ratios := 0, make([]float64, len(held))
		for i, x := range held {
			if ratios[i] = float64(size(x)) / float64(max(size(held[largest]), 1)); size(x) > size(held[largest]) {
				largest = i
			}
		}
		ratios[0], ratios[largest] = math.Inf(1), math.Inf(1)
		least := slices.Index(ratios, slices.Min(ratios))
		surplus = append(surplus, held[least])
		held = slices.Delete(held, least, least+1)
	}
	return surplus
}

// beforeShrink returns the number of the oldest snapshot that is kept because one of the volumes lost most of its content, if v
// still lacks that content. Otherwise it returns 0. A new database counts only at first, because it may have been filled again.
func beforeShrink(snapshots []*VolumeSnapshot, v *VolumeSnapshot, volumes []string) uint64 {
	for _, old := range snapshots {
		if old.Number < v.Number && old.Restorable() && slices.ContainsFunc(old.Shrunk, func(x VolumeShrink) bool {
			size, measured := v.Sizes[x.Volume]
			lost := measured && lostMost(old.Sizes[x.Volume], size) || v.reinitializedSince(old, x.Volume) && v.FinishedAt < x.At+maxDecline
			return !x.RolledBack && x.holds(v.FinishedAt) && slices.Contains(volumes, x.Volume) && old.inLineage(x.Volume) && lost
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
// A new database does not count as that at any size.
func (s *State) StillShrunk(v *VolumeSnapshot, volume string) bool {
	p, owner, shrunk := s.Project(v.Project), v.Node, false
	if i := slices.IndexFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == volume && r.shares(v) }); i >= 0 {
		owner = p.Volumes[i].Node
	}
	for _, later := range s.VolumeSnapshots(v.Project) {
		size, measured := later.Sizes[volume]
		if later.Number <= v.Number || !measured || !p.inHistory(later, owner, volume) {
			continue
		}
		lost := later.lacksDataOf(v, volume)
		if !lost && !shrunk && (!s.HasCopy(later) || declined(v.Sizes[volume], size)) {
			continue // v is still the last readable snapshot from before the loss began
		}
		if shrunk = lost; !shrunk {
			break
		}
	}
	return shrunk && v.SizesOmitWAL && v.inLineage(volume) && slices.Contains(s.SnapshotVolumes(p, owner), volume)
}
