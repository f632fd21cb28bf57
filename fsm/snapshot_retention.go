package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

const (
	keepPerTrigger = 5 // newest automatic snapshots that are kept for each node and trigger
	keepFailed     = 3
	// safetyMinAge is the minimum lifetime of the snapshots that are taken around a deployment, restore, import or move.
	safetyMinAge = Time(48 * hour)
	recoveryDays = 7 // how long the WAL is kept
	// maxFirstBases limits the snapshots that are kept for a database that keeps starting new WAL archives.
	maxFirstBases = 50
)

// quota tracks how many more snapshots of one history retention keeps.
type quota struct {
	perTrigger int
	seen       map[SnapshotTrigger]int
	periods    [3]struct {
		length Millis
		left   int
		last   int64
	}
}

func newQuota(policy SnapshotPolicy) *quota {
	q := &quota{perTrigger: keepPerTrigger, seen: map[SnapshotTrigger]int{}}
	for i, left := range []int{policy.KeepHourly, policy.KeepDaily, policy.KeepWeekly} {
		x := &q.periods[i]
		x.length, x.left, x.last = []Millis{hour, 24 * hour, 7 * 24 * hour}[i], left, -1
	}
	return q
}

// admit reports whether the next older snapshot is within the quota. It uses up the quota only if it counts, which requires that it
// can be restored.
func (q *quota) admit(v *VolumeSnapshot, now Time, usable, counts bool) bool {
	keep := q.seen[v.Trigger] < q.perTrigger
	if counts {
		q.seen[v.Trigger]++
	}
	for i, promised := range []int{v.Retention.KeepHourly, v.Retention.KeepDaily, v.Retention.KeepWeekly} {
		x := &q.periods[i]
		if at := int64(v.FinishedAt) / int64(x.length); usable && v.Trigger == SnapshotSchedule && at != x.last {
			if keep = keep || int64(now)/int64(x.length)-at < int64(promised) || v.Restorable() && x.left > 0; counts {
				x.left, x.last = x.left-1, at
			}
		}
	}
	return keep
}

// pruneSnapshots applies retention to the project's snapshots from one node. Manual snapshots are kept until they are deleted,
// and so are scheduled ones while the schedule is off, because the limits that they were kept under are then unknown.
func (t *tx) pruneSnapshots(p *Project, node string) {
	policy := t.state().SnapshotPolicy(p)
	// A node can have several histories, because those of moved volumes come with them.
	all, byVolume, inUse, failed := newQuota(policy), map[string]*quota{}, t.state().SnapshotVolumes(p, node), 0
	// stored and replicated hold the volumes for which a newer snapshot has any copy, or a copy on another node.
	// discarded holds those for which a newer snapshot has data that was replaced.
	stored, replicated, discarded := map[string]bool{}, map[string]bool{}, map[string]bool{}
	// While uploads fail or lag behind, the newest snapshot in S3 is the only one that survives the loss of all nodes.
	inS3, usesS3 := map[string]bool{}, t.state().Settings().SnapshotsTo != ""
	// Snapshots of a database that is not running have no base, and its WAL is kept only as long as a base needs it.
	based, unreadable := map[string]bool{}, map[string]bool{}
	// Until the current data has a copy elsewhere, the last one of the data that it has replaced is better than none.
	formerReplicated, formerInS3 := map[string]bool{}, map[string]bool{}
	recovered := map[string]bool{} // the databases that have a newer recovery
	applicationStop, projectStop := t.state().StoppedSince(p)
	firstBases, stopped := t.state().firstBases(p.Name), max(applicationStop, projectStop)
	for _, v := range slices.Backward(t.state().VolumeSnapshots(p.Name)) {
		if v.Node != node || v.Status == SnapshotPending {
			continue
		}
		lastRecovery := v.Recovered != nil && !v.Recovered.Clone && !recovered[v.Recovered.Service] // if it failed, a switch must not use an older one
		if lastRecovery {
			recovered[v.Recovered.Service] = true
		}
		if v.Status == SnapshotFailed {
			if failed++; failed > keepFailed && !lastRecovery && !(p.Restore.uses(v.Number) && p.Restore.Recovery) {
				erase(t, tableVolumeSnapshots, v)
			}
			continue
		}
		// A copy in a bucket that is no longer configured may still be needed, but displaces no other snapshot.
		marked, counts := t.state().WithS3Status(v), t.state().HasCopy(v)
		keep := v.Trigger == SnapshotManual || v.Trigger == SnapshotSchedule && !policy.Enabled() || p.Restore.uses(v.Number) || p.Failover.uses(v.Number) ||
			p.replaysFrom(v.Number)
		now, usable := t.retentionTime(v), v.Restorable() || t.state().Repairable(v)
		keep = keep || usable && (t.has(feature.SafetySnapshots) && v.held(now) ||
			slices.Contains(firstBases, v.Number) && now < v.FinishedAt+Time(min(policy.KeepDaily, recoveryDays))*Time(24*hour))
		// A project is often stopped to investigate damage. Snapshots of its unchanged volumes must not displace those from before.
		keep = keep || usable && t.has(feature.SafetySnapshots) && v.CreatedAt < stopped
		keep = all.admit(v, now, usable, counts) || keep
		for _, name := range v.Volumes {
			if byVolume[name] == nil && slices.Contains(inUse, name) {
				byVolume[name] = newQuota(policy)
			} else if byVolume[name] == nil { // no newer snapshots displace these, so they expire only by age
				byVolume[name] = newQuota(SnapshotPolicy{})
				byVolume[name].perTrigger = 0
			}
			keep = t.has(feature.VolumeRetention) && byVolume[name].admit(v, now, usable, counts) || keep
		}
		if !v.Restorable() && (usable || len(v.OtherS3) > 0) { // the error may be temporary, or affect only another volume
			for _, name := range v.Volumes {
				keep = keep || !unreadable[name] && (!stored[name] || v.HasBase(name) && !based[name])
				unreadable[name] = true
			}
		}
		if v.Restorable() {
			for _, b := range v.Bases {
				if !slices.Contains(v.Discarded, b.Volume) {
					keep, based[b.Volume] = keep || !based[b.Volume], based[b.Volume] || counts
				}
			}
			for _, name := range v.Volumes {
				if slices.Contains(v.Discarded, name) { // it must not displace the snapshot that a recovery would choose
					keep = keep || !stored[name] && !discarded[name]
					discarded[name] = discarded[name] || counts
					if v.Trigger != SnapshotStale {
						keep = keep || marked.Replicated() && !replicated[name] && !formerReplicated[name] || usesS3 && v.S3 != "" && !inS3[name] && !formerInS3[name]
						formerReplicated[name], formerInS3[name] = formerReplicated[name] || marked.Replicated(), formerInS3[name] || v.S3 != ""
					}
					continue
				}
				keep = keep || !stored[name] || marked.Replicated() && !replicated[name] || usesS3 && v.S3 != "" && !inS3[name]
				inS3[name] = inS3[name] || v.S3 != ""
				stored[name], replicated[name] = stored[name] || counts, replicated[name] || marked.Replicated()
			}
		}
		if !keep && !t.state().isSource(v) {
			erase(t, tableVolumeSnapshots, v)
		}
	}
}

// StoppedSince returns when the project's application was stopped, and when the whole project was. Each is 0 if that runs. They differ
// if the databases have run longer, or again so that they could be examined.
func (s *State) StoppedSince(p *Project) (application, project Time) {
	if p.Stopped() {
		project = p.Health.Since
	}
	for _, w := range s.ActiveWorkloads(p) {
		switch m := s.ActiveOf(p).Member(w.Service); {
		case w.OneShot || w.RunsDatabase() || !w.IsChild():
		case !w.Stopped:
			return 0, project
		case m == nil || !m.ZeroReplicas:
			application = max(application, w.Health.Since)
		}
	}
	return application, project
}

// firstBases returns the number of the oldest snapshot with a base in each WAL archive. A move or a restore starts a new archive, which
// earlier bases do not cover.
func (s *State) firstBases(project string) []uint64 {
	var first []uint64
	seen := map[string]bool{}
	for _, v := range s.VolumeSnapshots(project) {
		for _, b := range v.Bases {
			if !seen[b.Archive] && v.Restorable() {
				first, seen[b.Archive] = append(first, v.Number), true
			}
		}
	}
	return first[max(0, len(first)-maxFirstBases):]
}

// Repairable reports whether a member has a copy of the snapshot that it could not read. The error may be temporary.
func (s *State) Repairable(v *VolumeSnapshot) bool {
	return slices.ContainsFunc(v.Damaged, func(node string) bool { return s.Node(node) != nil })
}

// retentionTime returns the time to compare with a snapshot's timestamps. From Level9 on, it is no later than the cluster's
// uptime confirms, so neither a clock that is ahead nor one that was behind makes the snapshot look older than it is.
func (t *tx) retentionTime(v *VolumeSnapshot) Time {
	if !t.has(feature.Uptime) {
		return t.now
	}
	return min(t.now, v.FinishedAt+Time(t.state().UptimeSince(v.Uptime)))
}

// held reports whether retention must keep the snapshot, however many newer ones there are. Otherwise, a few attempts at a
// failing migration would displace the snapshot from before the first one.
func (v *VolumeSnapshot) held(now Time) bool {
	if v.Trigger != SnapshotSchedule && now < v.FinishedAt+safetyMinAge {
		return true
	}
	if v.Trigger == SnapshotRestore && v.Recovered == nil && now < v.FinishedAt+Time(TrashRetention.Milliseconds()) { // it has the data that a restore replaced
		return true
	}
	return slices.ContainsFunc(v.Shrunk, func(x VolumeShrink) bool { return x.holds(now) })
}
