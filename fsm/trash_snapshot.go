package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
)

// snapshotForTrash returns the snapshot that the trash keeps for a deleted project's volume, or nil. It prefers one that survives
// the loss of the volume's node.
func (s *State) snapshotForTrash(p *Project, r VolumeRecord) *VolumeSnapshot {
	for _, excluded := range []string{r.Node, ""} {
		stored := func(v *VolumeSnapshot) bool { return len(without(v.Copies, excluded)) > 0 }
		if v := s.ChooseSnapshot(SnapshotQuery{Project: p.Name, Volumes: []string{r.Name}, Node: r.Node, Available: stored}).Snapshot; v != nil {
			return v
		}
	}
	return nil
}

// SurvivingSnapshot returns the snapshot that the trash would keep for a volume, if it does not depend on the node of an existing volume.
func (s *State) SurvivingSnapshot(p *Project, r VolumeRecord) *VolumeSnapshot {
	if v := s.snapshotForTrash(p, r); v != nil && s.UsesTrash(p) && s.withoutOutdated(p).volume(r.Name, r.Node) >= 0 &&
		(r.Missing != "" || len(without(v.Copies, r.Node)) > 0) {
		return v
	}
	return nil
}

// snapshotOn reports whether a node for which stays returns true has the entry's snapshot.
func (e *TrashEntry) snapshotOn(stays func(node string) bool) bool {
	return e.Snapshot != nil && slices.ContainsFunc(e.Snapshot.Copies, stays)
}

// TrashLosses returns the entries that lose their volume, or the last copy of their data, if only some of the members stay.
func (s *State) TrashLosses(stays func(node string) bool) []*TrashEntry {
	return slices.DeleteFunc(s.Trash(), func(e *TrashEntry) bool {
		lastCopy := e.Missing && e.Snapshot != nil && !e.snapshotOn(stays)
		return e.Purging || !lastCopy && (stays(e.Node) || s.Node(e.Node) == nil)
	})
}

// forgetTrashNode drops the entries that are lost with a removed node. Those that have only their snapshot left get a full retention.
func (t *tx) forgetTrashNode(node string) {
	stays := func(id string) bool { return id != node && t.state().Node(id) != nil }
	for _, old := range t.state().Trash() {
		e := *old
		if !stays(e.Node) && !e.snapshotOn(stays) {
			erase(t, tableTrash, old)
			continue
		}
		if e.Node == node {
			e.Missing = true
			t.startRetention(&e)
		}
		if e.Snapshot != nil && slices.Contains(e.Snapshot.Copies, node) {
			v := *e.Snapshot
			if v.Copies, e.Snapshot = without(v.Copies, node), &v; len(v.Copies) == 0 {
				e.Snapshot = nil
			}
		}
		if e.Node == node || e.Snapshot != old.Snapshot {
			put(t, tableTrash, &e, &e.Indexes)
		}
	}
}

// expireOrphanedTrash drops the expired entries of removed nodes. Each member reports the expiry of its own.
func (t *tx) expireOrphanedTrash() {
	for _, e := range t.state().Trash() {
		if t.state().Node(e.Node) == nil && t.state().TrashExpired(e, t.now) {
			erase(t, tableTrash, e)
		}
	}
}

// lacksData reports whether the entry's Docker volume is gone.
func (b TrashRestore) lacksData(e *TrashEntry) bool {
	return e.Missing || slices.Contains(b.Missing, e.ID)
}

// checkSnapshots returns an error if the restore would discard a snapshot that may be the only copy of an entry's data.
func (b TrashRestore) checkSnapshots(s *State, entries []*TrashEntry) error {
	p := *cmp.Or(s.Project(b.Project), &Project{})
	for _, e := range entries {
		if p.inheritSnapshotKey(e); e.Snapshot != nil && (b.lacksData(e) || !s.isReady(e.Node)) && !s.canAdopt(&p, e) {
			return errs.New(errs.Conflict, "cannot restore trash entry %s: its volume on node %s is unavailable, and its snapshot cannot be combined with those of another project named %q", e.ID, e.Node, e.Project).
				WithHint("start the node, or restore the entries of only one deletion while no project has that name")
		}
	}
	return nil
}

// inheritSnapshotKey makes a project that has no snapshots yet continue those of the entry's deleted project.
func (p *Project) inheritSnapshotKey(e *TrashEntry) {
	if p.SnapshotKey == nil && e.SnapshotKey != nil {
		p.SnapshotKey, p.SnapshotKeyFrom = e.SnapshotKey, e.ProjectIndex
	}
	if p.hasKeyOf(e) {
		p.LastSnapshot = max(p.LastSnapshot, e.LastSnapshot)
	}
}

// hasKeyOf reports whether the project is known to have the snapshot key of the entry's deleted project.
func (p *Project) hasKeyOf(e *TrashEntry) bool {
	return p.SnapshotKey != nil && e.SnapshotKey != nil && (p.SnapshotKeyFrom == e.ProjectIndex || p.SnapshotKey.equal(*e.SnapshotKey))
}

// HasOtherSnapshots reports whether the project with the entry's name has snapshots that do not continue those of the entry's deleted
// project. A restore then discards the entry's snapshot.
func (s *State) HasOtherSnapshots(e *TrashEntry) bool {
	p := s.Project(e.Project)
	return p != nil && p.SnapshotKey != nil && e.SnapshotKey != nil && !p.hasKeyOf(e)
}

// canAdopt reports whether the entry's snapshot can be one of p's.
func (s *State) canAdopt(p *Project, e *TrashEntry) bool {
	if e.Snapshot == nil || !p.hasKeyOf(e) {
		return false
	}
	known := s.VolumeSnapshot(e.Project, e.Snapshot.Number)
	return known == nil || known.Root == e.Snapshot.Root
}

// adoptSnapshot returns a restored entry's snapshot to the project, as the start of the volume's lineage. The snapshot lists only the
// volumes that have been restored. unavailable is set if the volume's own data cannot be read now.
func (t *tx) adoptSnapshot(e *TrashEntry, unavailable bool) {
	p := *t.state().Project(e.Project)
	p.inheritSnapshotKey(e)
	put(t, tableProjects, &p, &p.Indexes)
	if !t.state().canAdopt(&p, e) {
		return
	}
	v := *e.Snapshot
	v.Volumes, v.Discarded, v.Shrunk, v.Damaged, v.S3, v.OtherS3, v.Bases, v.Forked, v.Indexes = nil, nil, nil, nil, "", nil, nil, nil, Indexes{}
	v = *cmp.Or(t.state().VolumeSnapshot(e.Project, v.Number), &v) // another entry may have had it too
	if v.Volumes, v.Discarded = with(v.Volumes, e.Name), without(v.Discarded, e.Name); len(v.Discarded) == 0 {
		v.Discarded = nil
	}
	// The nodes have deleted the project's WAL. That in S3 is worth keeping only in place of the volume.
	if unavailable && e.Snapshot.S3 != "" && !v.HasBase(e.Name) {
		v.S3 = cmp.Or(v.S3, e.Snapshot.S3)
		for _, b := range e.Snapshot.Bases {
			if b.Volume == e.Name {
				v.Bases, v.OtherS3 = append(slices.Clone(v.Bases), b), e.Snapshot.OtherS3
			}
		}
		if v.HasBase(e.Name) && v.S3 != e.Snapshot.S3 {
			v.OtherS3 = append(slices.Clone(v.OtherS3), e.Snapshot.S3)
		}
		if slices.Contains(e.Snapshot.Forked, e.Name) {
			v.Forked = with(v.Forked, e.Name)
		}
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	t.editVolumes(e.Project, func(p *Project) { p.record(e.Name, e.Node).Base = v.Number })
}
