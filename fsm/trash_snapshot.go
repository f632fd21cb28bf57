package fsm

import (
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

// SurvivingSnapshot returns the snapshot that the trash would keep for a volume, if another node than the volume's has a copy.
func (s *State) SurvivingSnapshot(p *Project, r VolumeRecord) *VolumeSnapshot {
	if v := s.snapshotForTrash(p, r); v != nil && s.UsesTrash(p) && s.withoutOutdated(p).volume(r.Name, r.Node) >= 0 && len(without(v.Copies, r.Node)) > 0 {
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
	var key *Sealed // the project's key after the restore
	if p := s.Project(b.Project); p != nil {
		key = p.SnapshotKey
	}
	for _, e := range entries {
		if key == nil {
			key = e.SnapshotKey
		}
		if e.Snapshot != nil && (b.lacksData(e) || !s.isReady(e.Node)) && !s.canAdopt(e, key) {
			return errs.New(errs.Conflict, "cannot restore trash entry %s: its volume on node %s is unavailable, and its snapshot cannot be combined with those of another project named %q", e.ID, e.Node, e.Project).
				WithHint("start the node, or restore the entries of only one deletion while no project has that name")
		}
	}
	return nil
}

// canAdopt reports whether the entry's snapshot can be one of its namesake's, whose snapshots have the given key.
func (s *State) canAdopt(e *TrashEntry, key *Sealed) bool {
	if e.Snapshot == nil || e.SnapshotKey == nil || key == nil {
		return false
	}
	if v := s.VolumeSnapshot(e.Project, e.Snapshot.Number); v != nil { // this proves that the keys are equal, even after a key rotation
		return v.Root == e.Snapshot.Root
	}
	return key.equal(*e.SnapshotKey)
}

// adoptSnapshot returns a restored entry's snapshot to the project, as the start of the volume's lineage. unavailable is set if
// the volume's own data cannot be read now.
func (t *tx) adoptSnapshot(e *TrashEntry, unavailable bool) {
	s := t.state()
	if !s.canAdopt(e, s.Project(e.Project).SnapshotKey) {
		return
	}
	v := *e.Snapshot
	if known := s.VolumeSnapshot(e.Project, v.Number); known != nil { // another entry had it too
		v = *known
	} else {
		v.Discarded, v.Damaged, v.Indexes = slices.Sorted(slices.Values(v.Volumes)), nil, Indexes{}
		// The nodes have deleted the project's WAL. That in S3 is worth keeping only in place of the volume.
		if !unavailable || v.S3 == "" {
			v.S3, v.OtherS3, v.Bases, v.Forked = "", nil, nil, nil
		}
	}
	if v.Discarded = without(v.Discarded, e.Name); len(v.Discarded) == 0 {
		v.Discarded = nil
	}
	put(t, tableVolumeSnapshots, &v, &v.Indexes)
	t.editVolumes(e.Project, func(p *Project) { p.record(e.Name, e.Node).Base = v.Number })
}
