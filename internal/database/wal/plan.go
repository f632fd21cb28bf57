package wal

import (
	"cmp"
	"math"
	"slices"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/database/spool"
)

// Base is a snapshot from which a database can be rolled forward.
type Base struct {
	Snapshot uint64
	fsm.DatabaseBase
	uptime     fsm.Millis // the cluster's, when the snapshot was finished
	shortLived bool       // it is from a schedule that may keep less than the window
}

// basesOf returns the bases of a project's snapshots that match, oldest first.
func basesOf(s *fsm.State, project string, match func(*fsm.VolumeSnapshot) bool) (bases []Base) {
	p := s.Project(project)
	policy := s.SnapshotPolicy(p)
	short := policy.KeepWeekly < 3 && policy.KeepDaily < 9 && policy.KeepHourly < 7*24+2
	for _, v := range s.VolumeSnapshots(project) {
		for i := 0; i < len(v.Bases) && match(v); i++ {
			// The last snapshot on a former primary's node never expires.
			onOwner := p != nil && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == v.Bases[i].Volume && r.Node == v.Node })
			bases = append(bases, Base{v.Number, v.Bases[i], v.Uptime, short && onOwner && v.Trigger == fsm.SnapshotSchedule})
		}
	}
	slices.SortStableFunc(bases, func(a, b Base) int { return cmp.Compare(a.Time, b.Time) })
	return bases
}

// neededBy is like needed for a project. Each of these sets of snapshots has its own window, so that it displaces none of the others.
func neededBy(s *fsm.State, project string) func(spool.File) bool {
	applicationStop, projectStop := s.StoppedSince(s.Project(project))
	windows := []func(spool.File) bool{neededBeforeStop(s, project, applicationStop), neededBeforeStop(s, project, projectStop)}
	for _, match := range []func(*fsm.VolumeSnapshot) bool{s.HasCopy, (*fsm.VolumeSnapshot).Restorable,
		// Their copies cannot be read at the moment, or are in a bucket that is no longer configured.
		func(v *fsm.VolumeSnapshot) bool { return !v.Restorable() && (s.Repairable(v) || len(v.OtherS3) > 0) },
		// They survive the loss of their node, even while newer ones cannot be copied.
		func(v *fsm.VolumeSnapshot) bool { return s.WithS3Status(v).Replicated() },
	} {
		windows = append(windows, needed(basesOf(s, project, match)))
	}
	return func(f spool.File) bool {
		return slices.ContainsFunc(windows, func(needs func(spool.File) bool) bool { return needs(f) })
	}
}

// neededBeforeStop is like needed for the time before the project or its application was stopped, perhaps to investigate damage. That
// ends at the first later base.
func neededBeforeStop(s *fsm.State, project string, stopped fsm.Time) func(spool.File) bool {
	before := needed(basesOf(s, project, func(v *fsm.VolumeSnapshot) bool { return v.Restorable() && v.CreatedAt < stopped }))
	var last uint64 // a snapshot with a lower number is older, even if a wrong clock dated it later
	for _, v := range s.VolumeSnapshots(project) {
		if v.CreatedAt < stopped {
			last = max(last, v.Number)
		}
	}
	after := basesOf(s, project, func(v *fsm.VolumeSnapshot) bool { return v.Number > last })
	return func(f spool.File) bool {
		return before(f) && !slices.ContainsFunc(after, func(b Base) bool { return b.Archive == f.Archive && b.Position < f.Start })
	}
}

// branch is the WAL that leads to an archive's newest timeline. It omits what a former primary wrote after it was replaced.
type branch struct {
	ends      map[uint32]uint64 // where each timeline was left
	histories []spool.File
	segments  []spool.File    // by position; some may be missing
	abandoned []api.TimeRange // the times at which the database had commits that are not on this branch
	rewrites  []spool.File    // the segments that replaced another at their position, after a disk was rolled back
}

// rolledBack reports whether something at a position and time belongs to the history that a disk's rollback has replaced.
func (b branch) rolledBack(position uint64, at fsm.Time) bool {
	return slices.ContainsFunc(b.rewrites, func(f spool.File) bool { return position >= f.End && at < fsm.Time(f.LastCommit-maxClockSkew) })
}

// add appends a segment. If its position was written before, the commits since the previous segment may be from either history.
func (b *branch) add(f spool.File) {
	if f.LastCommit != 0 && b.rolledBack(f.Start, fsm.Time(f.LastCommit)) {
		return
	}
	if n := len(b.segments); n > 0 && b.segments[n-1].Start == f.Start {
		b.segments, b.rewrites = b.segments[:n-1], append(b.rewrites, f)
		lost := api.TimeRange{Until: fsm.Time(f.LastCommit - 1)}
		for _, earlier := range b.segments {
			lost.From = max(lost.From, fsm.Time(earlier.LastCommit))
		}
		b.abandoned = append(b.abandoned, lost)
	}
	b.segments = append(b.segments, f)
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
		b.add(f)
	}
	for _, h := range b.histories {
		if times := abandonedBy(h, files); times.From < times.Until {
			b.abandoned = append(b.abandoned, times)
		}
	}
	return b
}

// abandonedBy returns the times of the commits that a new timeline has left behind in whole segments, as a promotion that accepts
// loss does. It ignores the segment in which the timeline begins, where any failover can leave unacknowledged commits.
func abandonedBy(history spool.File, files []spool.File) (times api.TimeRange) {
	for _, f := range files {
		switch {
		case f.Archive != history.Archive || f.Timeline >= history.Timeline:
		case f.Start <= history.Start:
			times.From = max(times.From, fsm.Time(f.LastCommit))
		default:
			times.Until = max(times.Until, fsm.Time(f.LastCommit))
		}
	}
	return times
}

// reach is how far a base can be rolled forward.
type reach struct {
	Base
	until     fsm.Time // the last commit that can be replayed; before Time if there is none
	broken    bool     // the archive has later WAL that cannot be replayed on this base
	preceding fsm.Time // the latest commit between the previous base and this one
	histories []spool.File
	segments  []spool.File // consecutive, from the one with the base's position
	abandoned []api.TimeRange
}

// ranges returns the times to which the base can be recovered.
func (r reach) ranges() (out []api.TimeRange) {
	from := r.Time
	if r.preceding <= r.until { // the base has that commit, even if a clock has dated it earlier; otherwise the commit was dated ahead
		from = max(from, r.preceding)
	}
	for _, gap := range slices.SortedFunc(slices.Values(r.abandoned), compareRanges) {
		if until := min(gap.From, r.until); from <= until {
			out = append(out, api.TimeRange{From: from, Until: until})
		}
		from = max(from, gap.Until+1)
	}
	if from <= r.until {
		out = append(out, api.TimeRange{From: from, Until: r.until})
	}
	return out
}

// pauseAt returns the interval between the last archived commit up to t and the first one after it.
func (r reach) pauseAt(t fsm.Time) api.TimeRange {
	pause := api.TimeRange{From: r.Time, Until: math.MaxInt64 - 1}
	for _, f := range r.segments {
		if commit := fsm.Time(f.LastCommit); commit <= t {
			pause.From = max(pause.From, commit)
		} else {
			pause.Until = min(pause.Until, commit-1)
		}
	}
	return pause
}

func compareRanges(a, b api.TimeRange) int { return cmp.Compare(a.From, b.From) }

func (r reach) covers(t fsm.Time) bool {
	return slices.ContainsFunc(r.ranges(), func(x api.TimeRange) bool { return x.From <= t && t <= x.Until })
}

// lastCommit returns the time of the last commit that can be replayed, or 0 if there is none.
func (r reach) lastCommit() fsm.Time {
	if r.until <= r.Time {
		return 0
	}
	return r.until
}

// omitsCommits reports whether the archive may have commits that follow the base, but that a replay to lastCommit leaves out.
func (r reach) omitsCommits(now fsm.Time) bool {
	return r.broken || r.until != 0 && r.lastCommit() == 0 && r.Time.Ahead(now)
}

// passes reports whether the WAL leads from r's base to a later one of the same data, so that it has all of that one's commits.
func (r reach) passes(later Base) bool {
	return r.Archive == later.Archive && r.Volume == later.Volume && r.Layout == later.Layout && r.Position <= later.Position &&
		slices.ContainsFunc(r.segments, func(f spool.File) bool { return f.End >= later.Position })
}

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
		r := reach{Base: base, histories: b.histories, abandoned: b.abandoned, broken: base.Position > b.ends[base.Timeline] || b.rolledBack(base.Position, base.Time)}
		if first := slices.IndexFunc(b.segments, func(f spool.File) bool { return f.End > base.Position }); first >= 0 && !r.broken {
			next := first
			for at := base.Position; next < len(b.segments) && b.segments[next].Start <= at; next++ {
				at = b.segments[next].End
			}
			r.segments, r.preceding = untilClockChange(b.segments[first:next], base.Time), precedingCommit(base, bases, b.segments[:first])
			r.broken = first+len(r.segments) < len(b.segments)
			for _, f := range r.segments {
				r.until = max(r.until, fsm.Time(f.LastCommit))
			}
		}
		out = append(out, r)
	}
	return out
}

// precedingCommit returns the latest commit in those of the segments before a base that follow the previous base.
func precedingCommit(base Base, bases []Base, before []spool.File) (latest fsm.Time) {
	var previous uint64
	for _, o := range bases {
		if o.Archive == base.Archive && o.Position < base.Position {
			previous = max(previous, o.Position)
		}
	}
	for i := len(before) - 1; i >= 0 && before[i].End > previous; i-- {
		latest = max(latest, fsm.Time(before[i].LastCommit))
	}
	return latest
}

// newestChains returns the segments that roll each database's newest base forward. files must be sorted.
func newestChains(bases []Base, files []spool.File) (chains [][]spool.File) {
	seen := map[string]bool{}
	byNumber := slices.SortedStableFunc(slices.Values(reaches(bases, files)), func(a, b reach) int { return cmp.Compare(a.Snapshot, b.Snapshot) })
	for _, r := range slices.Backward(byNumber) { // a clock may have been wrong
		if !seen[r.Service] {
			seen[r.Service], chains = true, append(chains, r.segments)
		}
	}
	return chains
}

// maxClockSkew is how many milliseconds a commit may be dated before an earlier one, such as after a failover.
const maxClockSkew = 5000

// untilClockChange returns the segments before the first one that is dated ahead of a later one. A replay stops at the first
// commit after its target, so from there on it would omit commits. If the clock went back to before the base's time, the later
// segment is taken to be the one with the wrong date.
func untilClockChange(segments []spool.File, base fsm.Time) []spool.File {
	var latest int64
	for i, f := range segments {
		if f.LastCommit != 0 && f.LastCommit+maxClockSkew < min(latest, int64(base)) {
			segments = segments[:i]
			break
		}
		latest = max(latest, f.LastCommit)
	}
	end, earliest := len(segments), int64(math.MaxInt64)
	for i, f := range slices.Backward(segments) {
		if f.LastCommit-maxClockSkew > earliest {
			end = i
		}
		earliest = min(earliest, cmp.Or(f.LastCommit, earliest))
	}
	return segments[:end]
}

// window is how far back a database can be recovered, if its snapshots go back that far.
const window = fsm.Time(7 * 24 * 3_600_000)

// needed returns a function that reports whether a file is needed by the bases within the window, or by the last one before it. The
// window ends at a database's newest base, so no WAL expires while snapshots fail. It must have passed in the cluster's uptime too, so
// that a wrong clock expires nothing. Short-lived bases take the place of a much older one from another trigger, which may
// never expire.
func needed(bases []Base) func(spool.File) bool {
	from, newest, done := map[string]uint64{}, map[string]fsm.Time{}, map[string]bool{}
	uptime, latestName, replaced := map[string]fsm.Millis{}, map[string]string{}, map[string]bool{}
	for _, b := range slices.SortedFunc(slices.Values(bases), func(a, b Base) int { return cmp.Compare(b.Snapshot, a.Snapshot) }) {
		b.Service = cmp.Or(latestName[b.Archive], "/"+b.Service) // a renamed service continues its archive
		if latestName[b.Archive] = b.Service; done[b.Service] {
			continue
		}
		newest[b.Service], uptime[b.Service] = max(newest[b.Service], b.Time), max(uptime[b.Service], b.uptime)
		age := min(newest[b.Service]-b.Time, fsm.Time(uptime[b.Service]-b.uptime))
		if age >= 2*window && !b.shortLived && replaced[b.Service] {
			continue
		}
		if position, found := from[b.Archive]; !found || b.Position < position {
			from[b.Archive] = b.Position
		}
		done[b.Service], replaced[b.Service] = age >= window, replaced[b.Service] || b.shortLived
	}
	return func(f spool.File) bool {
		position, found := from[f.Archive]
		return found && (f.History() || f.End > position)
	}
}
