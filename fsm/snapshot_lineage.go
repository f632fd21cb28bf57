package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"kontiki/internal/base/feature"
)

// The lineage of a volume is the chain of snapshots from which its current data descends. A restore, import or failover forks
// it, and an empty volume starts a new one: the snapshots of the data that was replaced are marked in VolumeSnapshot.Discarded. Each
// snapshot carries its own marks, so backups and S3 catalogs preserve the lineage.

// The triggers of the snapshots that follow a change after which earlier snapshots are outdated; from Level9 on.
const (
	SnapshotPostRestore   SnapshotTrigger = "post-restore"   // taken after a restore or import
	SnapshotPostMigration SnapshotTrigger = "post-migration" // taken when a deployment that ran a migration goes live
)

// SnapshotQuery describes the data that a recovery needs.
type SnapshotQuery struct {
	Project string
	Volumes []string // the snapshot must contain all of them
	Node    string   // the node that has or had the volumes; "" accepts the snapshots of any node
	// Number is the snapshot that a user has named, or 0. It need not be in the current lineage.
	Number uint64
	// Available reports whether the recovery can read a snapshot. nil accepts any snapshot that has a copy.
	Available func(*VolumeSnapshot) bool
	// Now is the current time, or 0. It exposes the snapshots that a wrong clock has dated ahead.
	Now Time
}

// SnapshotChoice is the snapshot that a recovery uses, and what its user must be told.
type SnapshotChoice struct {
	Snapshot *VolumeSnapshot   // nil if none is usable
	Skipped  []SkippedSnapshot // the newer snapshots of the volumes, newest first; at most maxSkipped
	// Migration is the number of the newest deployment that ran a migration after Snapshot was taken, or 0.
	Migration uint64
	// BeforeShrink is the number of an earlier snapshot from before a volume lost most of its content, or 0.
	BeforeShrink uint64
}

// SkippedSnapshot is a snapshot that a recovery does not use, although it is newer than the chosen one.
type SkippedSnapshot struct {
	Number uint64 `json:"number"`
	Reason string `json:"reason"`
}

const (
	maxSkipped       = 5
	skippedDiscarded = "its data was replaced or discarded"
)

// ChooseSnapshot returns the newest available snapshot in the current lineage of the volumes. Every automatic or default
// recovery uses it.
func (s *State) ChooseSnapshot(q SnapshotQuery) (c SnapshotChoice) {
	p, snapshots := s.Project(q.Project), s.VolumeSnapshots(q.Project)
	if q.Node == "" { // an import renumbers snapshots whose numbers were used again
		sortByInstant(snapshots, q.Now)
	} else {
		sortRenumbered(snapshots)
	}
	for _, v := range slices.Backward(snapshots) {
		if v.Status != SnapshotComplete || q.Node != "" && v.Node != q.Node && !p.descendsFrom(v, q.Node, q.Volumes...) || !containsAny(v.Volumes, q.Volumes) {
			continue
		}
		reason := q.unusable(v)
		if reason == "" {
			c.Snapshot, c.Migration, c.BeforeShrink = v, s.migrationAfter(v), beforeShrink(snapshots, v, q.Volumes)
			break
		}
		if len(c.Skipped) < maxSkipped {
			c.Skipped = append(c.Skipped, SkippedSnapshot{v.Number, reason})
		}
	}
	return c
}

// sortByInstant sorts snapshots that are in the order of their numbers. One that is dated ahead of now stays before the next.
// So do those of one directory in S3, or of none, which one cluster has numbered, because their dates may be wrong without being ahead.
func sortByInstant(snapshots []*VolumeSnapshot, now Time) {
	instants, nextIn, next := map[uint64]Time{}, map[string]Time{}, Time(math.MaxInt64)
	for _, v := range slices.Backward(snapshots) {
		if at := v.Instant(); now == 0 || !at.Ahead(now) || at < next {
			next = at
		}
		if !v.Renumbered {
			next = min(next, cmp.Or(nextIn[v.S3], next))
			nextIn[v.S3] = next
		}
		instants[v.Number] = next
	}
	slices.SortStableFunc(snapshots, func(a, b *VolumeSnapshot) int { return cmp.Compare(instants[a.Number], instants[b.Number]) })
}

// sortRenumbered sorts the snapshots of each directory in S3 that has renumbered ones by time, and leaves all others in place. A large
// import adds its oldest snapshots last, so they can get the highest numbers.
func sortRenumbered(snapshots []*VolumeSnapshot) {
	var dirs []string
	for _, v := range snapshots {
		if v.Renumbered && v.S3 != "" {
			dirs = with(dirs, v.S3)
		}
	}
	for _, dir := range dirs {
		sorted := slices.DeleteFunc(slices.Clone(snapshots), func(v *VolumeSnapshot) bool { return v.S3 != dir })
		slices.SortStableFunc(sorted, func(a, b *VolumeSnapshot) int { return cmp.Compare(a.Instant(), b.Instant()) })
		for i, v := range snapshots {
			if v.S3 == dir {
				snapshots[i], sorted = sorted[0], sorted[1:]
			}
		}
	}
}

// descendsFrom reports whether a node's data of all the volumes descends from v, which is another node's snapshot.
func (p *Project) descendsFrom(v *VolumeSnapshot, node string, volumes ...string) bool {
	return !slices.ContainsFunc(volumes, func(name string) bool {
		i := p.volume(name, node)
		return i < 0 || p.Volumes[i].Base != v.Number && !p.Volumes[i].shares(v)
	})
}

// shares reports whether v is a snapshot of the volume that has stayed with a former owner.
func (r VolumeRecord) shares(v *VolumeSnapshot) bool {
	return v.Number == r.Shared || v.Number < r.Shared && v.Node == r.SharedBy && v.inLineage(r.Name)
}

// inHistory reports whether v is a snapshot of the data that a node has in a volume, even if a former owner created it.
func (p *Project) inHistory(v *VolumeSnapshot, node, volume string) bool {
	i := p.volume(volume, node)
	return v.inLineage(volume) && (v.Node == node || i >= 0 && p.Volumes[i].shares(v))
}

// unusable returns why the query cannot choose v, or "".
func (q SnapshotQuery) unusable(v *VolumeSnapshot) string {
	switch lacking := slices.IndexFunc(q.Volumes, func(name string) bool { return !slices.Contains(v.Volumes, name) }); {
	case containsAny(v.Discarded, q.Volumes) && v.Number != q.Number:
		return skippedDiscarded
	case lacking >= 0:
		return "it does not contain volume " + q.Volumes[lacking]
	case !v.Restorable() || q.Available != nil && !q.Available(v):
		return "no copy of it is available"
	case q.Number != 0 && v.Number != q.Number:
		return "an older snapshot was selected"
	}
	return ""
}

func containsAny(set, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(set, name) })
}

// Warnings describes what a recovery from the chosen snapshot leaves out, one message each.
func (c SnapshotChoice) Warnings() (out []string) {
	if c.Migration != 0 {
		out = append(out, fmt.Sprintf("snapshot %d predates the migration of deployment #%d; redeploy to run the migration again (an unchanged Procfile application requires build.no_cache)", c.Snapshot.Number, c.Migration))
	}
	if c.BeforeShrink != 0 {
		out = append(out, fmt.Sprintf("snapshot %d has less than half the data of snapshot %d, or a new database; if that loss was not intended, restore the earlier one afterwards", c.Snapshot.Number, c.BeforeShrink))
	}
	for _, x := range c.Skipped {
		out = append(out, fmt.Sprintf("skipped snapshot %d: %s", x.Number, x.Reason))
	}
	return out
}

// migrationAfter returns the number of the newest deployment that ran tasks and went live after v was taken, or 0.
func (s *State) migrationAfter(v *VolumeSnapshot) uint64 {
	w := s.lastMigration(v.Project)
	// The clocks decide only if the order was not recorded.
	if w != nil && v.AfterMigration != w.ID && (v.Instant() < w.EndedAt() || v.Deployment == cmp.Or(w.Parent, w.ID)) {
		return w.Number
	}
	return 0
}

// lastMigration returns the project's newest workload that ran tasks and went live, or nil.
func (s *State) lastMigration(project string) *Deployment {
	for w := range s.WorkloadsOf(project) {
		if w.Tasks.Done > 0 && !w.Preview && w.Phase == PhaseActive {
			return w
		}
	}
	return nil
}

// forkLineage records that the data of volumes on the given node has been replaced with the snapshot base. base is 0 for data
// from elsewhere, such as an archive. Volumes that change their owner must already be recorded on the new one. replays lists the
// databases that continue with their archived WAL.
func (t *tx) forkLineage(project string, volumes []string, node string, base uint64, replays ...Replay) {
	if !t.has(feature.Lineage) {
		return
	}
	t.editVolumes(project, func(p *Project) {
		for _, name := range volumes {
			if i := p.volume(name, node); i >= 0 {
				p.Volumes[i].Base = base
			}
		}
	})
	s := t.state()
	p, from := s.Project(project), s.VolumeSnapshot(project, base)
	for _, name := range volumes {
		// If base had been discarded, it is unknown which of the earlier snapshots it descends from.
		keepEarlier := from != nil && !slices.Contains(from.Discarded, name)
		replicas := without(nodesOf(p.Volumes, name), node) // they have their own lineages
		for _, old := range s.VolumeSnapshots(project) {
			v := *old
			ofReplica := slices.ContainsFunc(replicas, func(n string) bool { return v.Node == n || p.descendsFrom(old, n, name) })
			switch {
			case !slices.Contains(v.Volumes, name) || ofReplica && v.Number != base:
				continue
			case v.Number == base:
				v.Discarded = without(v.Discarded, name)
			case v.Number > base || !keepEarlier:
				v.Discarded = with(v.Discarded, name)
			}
			if v.HasBase(name) && !slices.ContainsFunc(replays, func(r Replay) bool { return r.Volume == name }) {
				v.Forked = with(v.Forked, name)
			}
			t.putLineage(old, v.Discarded, v.Forked)
		}
	}
}

// abandonLineage starts a new lineage for a missing volume that is replaced with an empty one.
func (t *tx) abandonLineage(project string, r VolumeRecord) {
	t.holdLastSnapshot(project, r, 0)
	t.forkLineage(project, []string{r.Name}, r.Node, 0)
}

// holdLastSnapshot precedes the replacement of a lost volume with the snapshot base, or 0. Retention keeps its last snapshot as it
// does for any volume that has lost its content, because that may be the only copy.
func (t *tx) holdLastSnapshot(project string, r VolumeRecord, base uint64) {
	s, node := t.state(), r.Node
	if !slices.ContainsFunc(s.Project(project).Volumes, func(o VolumeRecord) bool { return o.Name == r.Name && o.Node != r.Node }) {
		node = "" // imported snapshots can name another node
	}
	for _, v := range slices.Compact([]*VolumeSnapshot{s.LatestSnapshot(project, r.Name, node), s.LatestSnapshotAnywhere(project, r.Name, node)}) {
		if v != nil && v.Number != base && t.has(feature.Lineage) {
			t.markShrunk(v, VolumeShrink{Volume: r.Name})
		}
	}
}

// holdLastSnapshots calls holdLastSnapshot for the volumes that a restore replaces and found no data in. The state may not list
// them as missing yet. It must precede the change of their records.
func (t *tx) holdLastSnapshots(p *Project, r Restore) {
	base := r.Snapshot
	if r.Source != "" {
		base = 0
	}
	previous := t.state().VolumeSnapshot(p.Name, r.Previous)
	for _, old := range p.Volumes {
		found := previous != nil && slices.Contains(previous.Volumes, old.Name) && old.Missing == ""
		if r.Preview == 0 && r.Move == nil && !found && slices.Contains(r.Volumes, old.Name) && (old.Node == cmp.Or(r.Owner, r.Node) || t.state().Node(old.Node) == nil) {
			t.holdLastSnapshot(p.Name, old, base)
		}
	}
}

// restoreLineage forks the lineage for a restore that has just completed, and snapshots the restored data. before is the project
// before the restore was recorded.
func (t *tx) restoreLineage(before *Project, r Restore) {
	if r.Preview != 0 {
		return
	}
	base := r.Snapshot
	if r.Source != "" {
		base = 0
	}
	t.forkLineage(before.Name, r.Volumes, r.Node, base, r.Replays...)
	// A recovery's snapshot is already the newest. A new node gets one of its own, but not while that would delay other services.
	s := t.state()
	p, v := s.Project(before.Name), s.VolumeSnapshot(before.Name, base)
	if !before.isRecovery(&r) || v != nil && v.Node != r.Node && !slices.ContainsFunc(s.ExpectedVolumes(p), p.AwaitsRecovery) {
		t.snapshotAfter(p.Name, r.Node, SnapshotPostRestore, r.Volumes...)
	}
}

func (t *tx) putLineage(old *VolumeSnapshot, discarded, forked []string) {
	if slices.Equal(old.Discarded, discarded) && slices.Equal(old.Forked, forked) {
		return
	}
	v := *old
	if v.Discarded, v.Forked = discarded, forked; len(discarded) == 0 {
		v.Discarded = nil
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
}

// importLineage applies the lineage of a catalog to the snapshots that have been imported from it. current reports whether the
// catalog is at least as new as the state was. A catalog from before Level9 has no marks, and only the snapshots taken
// before restores are known to have been replaced. The catalog knows nothing about the data that this cluster has, so it adds no
// snapshot to that data's lineage, except ancestors of the one that was restored.
func (t *tx) importLineage(b SnapshotsImport, current bool) {
	if !t.has(feature.Lineage) {
		return
	}
	marked := b.Marked || slices.ContainsFunc(b.Snapshots, func(v VolumeSnapshot) bool { return len(v.Discarded) > 0 })
	existing := map[string]*VolumeSnapshot{}
	for _, v := range t.state().VolumeSnapshots(b.Project) {
		existing[t.snapshotIdentity(v)] = v
	}
	records := t.state().Project(b.Project).Volumes
	for _, entry := range b.Snapshots {
		v := existing[t.snapshotIdentity(&entry)]
		if v == nil {
			continue
		}
		var discarded, forked []string
		for _, name := range v.Volumes {
			if slices.Contains(v.Forked, name) || slices.Contains(entry.Forked, name) {
				forked = with(forked, name)
			}
			recorded := func(match func(VolumeRecord) bool) bool {
				return slices.ContainsFunc(records, func(r VolumeRecord) bool { return r.Name == name && match(r) })
			}
			missing := recorded(func(r VolumeRecord) bool { return r.Missing != "" })
			unrelated := !missing && recorded(func(r VolumeRecord) bool { return r.Base < v.Number })
			added, mark := v.CreateIndex == t.index, slices.Contains(v.Discarded, name)
			if marked && current {
				mark = slices.Contains(entry.Discarded, name) || mark && !missing
			}
			if mark || added && (unrelated || !marked && v.Trigger == SnapshotRestore) {
				discarded = with(discarded, name)
			}
		}
		t.putLineage(v, discarded, forked)
	}
}

// snapshotAfterMigration requests snapshots if d, which is going live, outdates the existing ones: it ran a migration, or a database
// has converted its files.
func (t *tx) snapshotAfterMigration(d *Deployment) {
	s := t.state()
	migrated := func(w *Deployment) bool {
		return (w.ID == d.ID || w.Parent == d.ID) && (w.Tasks.Done > 0 || !w.Stopped && s.outdatesSnapshot(w))
	}
	if !t.has(feature.SafetySnapshots) || d.Preview || !slices.ContainsFunc(s.Workloads(d), migrated) || len(s.VolumeSnapshots(d.Project)) == 0 {
		return
	}
	live := d.clone() // the caller has not stored d yet, and it determines which volumes are in use
	put(t, tableDeployments, live, &live.Indexes)
	if p, nodes, err := s.snapshotNodes(d.Project); err == nil && s.SnapshotPolicy(p).Enabled() {
		for _, node := range nodes {
			t.snapshotAfter(p.Name, node, SnapshotPostMigration)
		}
	}
}

// outdatesSnapshot reports whether the database w runs another image than the one that wrote the newest snapshot of its data.
func (s *State) outdatesSnapshot(w *Deployment) bool {
	p := s.Project(w.Project)
	return w.DatabaseEngine() != "" && slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool {
		v := s.LatestSnapshot(p.Name, r.Name, r.Node)
		return w.mounts(r.Name) && v != nil && v.WrittenBy[r.Name].Image != "" && v.WrittenBy[r.Name].Image != p.VolumeWriters[r.Name].Image
	})
}

// snapshotAfter requests a snapshot of the project's volumes on a node, so that a recovery need not return to the data from
// before a change. also names volumes to include even if no service mounts them.
func (t *tx) snapshotAfter(project, node string, trigger SnapshotTrigger, also ...string) {
	s := t.state()
	p := s.Project(project)
	volumes := s.SnapshotVolumes(p, node)
	for _, name := range also {
		volumes = with(volumes, name)
	}
	if t.has(feature.SafetySnapshots) && len(volumes) > 0 && s.staying(node) && !s.lost(node) { // a node that is away may only be restarting
		t.addSnapshot(s.withHook(VolumeSnapshot{Project: project, Node: node, Volumes: volumes, Trigger: trigger}, s.SnapshotPolicy(p).Hook))
	}
}
