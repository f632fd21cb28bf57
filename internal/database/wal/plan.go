package wal

import (
	"cmp"
	"math"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
)

// Base is a snapshot from which a database can be rolled forward.
type Base struct {
	Snapshot uint64
	fsm.DatabaseBase
}

// basesOf returns the bases of a project's snapshots that have a copy, oldest first.
func basesOf(s *fsm.State, project string) (bases []Base) {
	for _, v := range s.VolumeSnapshots(project) {
		for i := 0; i < len(v.Bases) && v.Restorable(); i++ {
			bases = append(bases, Base{v.Number, v.Bases[i]})
		}
	}
	slices.SortStableFunc(bases, func(a, b Base) int { return cmp.Compare(a.Time, b.Time) })
	return bases
}

// branch is the WAL that leads to an archive's newest timeline. It omits what a former primary wrote after it was replaced.
type branch struct {
	ends      map[uint32]uint64 // where each timeline was left
	histories []spool.File
	segments  []spool.File // by position; some may be missing
}

// branchOf returns the branch of an archive. files must be sorted.
func branchOf(archive string, bases []Base, files []spool.File) branch {
	var newest uint32
	histories := map[uint32]spool.File{}
	for _, f := range files {
		if f.Archive == archive {
			if newest = max(newest, f.Timeline); f.History() {
				histories[f.Timeline] = f
			}
		}
	}
	for _, b := range bases {
		if b.Archive == archive {
			newest = max(newest, b.Timeline)
		}
	}
	b, begins := branch{ends: map[uint32]uint64{newest: math.MaxUint64}}, map[uint32]uint64{}
	for h, found := histories[newest]; found; h, found = histories[h.Parent] {
		b.histories, begins[h.Timeline], b.ends[h.Parent] = append(b.histories, h), h.Start, min(h.Start, b.ends[h.Timeline])
	}
	for _, f := range files {
		// The segment in which a timeline begins has the end of the previous one, so only the last timeline's copy counts.
		if f.Archive != archive || f.History() || f.End <= begins[f.Timeline] || f.End > b.ends[f.Timeline] {
			continue
		}
		if n := len(b.segments); n > 0 && b.segments[n-1].Start == f.Start {
			b.segments = b.segments[:n-1] // the same position was written again, after a disk was rolled back
		}
		b.segments = append(b.segments, f)
	}
	return b
}

// reach is how far a base can be rolled forward.
type reach struct {
	Base
	until     fsm.Time // the last commit that can be replayed; before Time if there is none
	broken    bool     // the archive has later WAL that cannot be replayed on this base
	histories []spool.File
	segments  []spool.File // consecutive, from the one with the base's position
}

func (r reach) covers(t fsm.Time) bool { return r.Time <= t && t <= r.until }

// files returns what a recovery to t reads: the segments through the first that has a later commit.
func (r reach) files(t fsm.Time) []spool.File {
	segments := r.segments
	if i := slices.IndexFunc(segments, func(f spool.File) bool { return fsm.Time(f.LastCommit) > t }); i >= 0 {
		segments = segments[:i+1]
	}
	return slices.Concat(r.histories, segments)
}

// reaches returns the reach of each base, in the same order. files must be sorted.
func reaches(bases []Base, files []spool.File) (out []reach) {
	branches := map[string]branch{}
	for _, base := range bases {
		b, found := branches[base.Archive]
		if !found {
			b = branchOf(base.Archive, bases, files)
			branches[base.Archive] = b
		}
		r := reach{Base: base, histories: b.histories, broken: base.Position > b.ends[base.Timeline]}
		if first := slices.IndexFunc(b.segments, func(f spool.File) bool { return f.End > base.Position }); first >= 0 && !r.broken {
			next := first
			for at := base.Position; next < len(b.segments) && b.segments[next].Start <= at; next++ {
				at, r.until = b.segments[next].End, max(r.until, fsm.Time(b.segments[next].LastCommit))
			}
			r.segments, r.broken = b.segments[first:next], next < len(b.segments)
		}
		out = append(out, r)
	}
	return out
}

// window is how far back a database can be recovered, if its snapshots go back that far.
const window = fsm.Time(7 * 24 * 3_600_000)

// needed returns a function that reports whether a file is needed by the bases within the window, or by the last one before it. The
// window ends at a database's newest base, so no WAL expires while snapshots fail.
func needed(bases []Base) func(spool.File) bool {
	from, newest, done := map[string]uint64{}, map[string]fsm.Time{}, map[string]bool{}
	for _, b := range slices.Backward(bases) {
		if done[b.Service] {
			continue
		}
		if position, found := from[b.Archive]; !found || b.Position < position {
			from[b.Archive] = b.Position
		}
		newest[b.Service] = max(newest[b.Service], b.Time)
		done[b.Service] = b.Time <= newest[b.Service]-window
	}
	return func(f spool.File) bool {
		position, found := from[f.Archive]
		return found && (f.History() || f.End > position)
	}
}
