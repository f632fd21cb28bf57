package fsm

import (
	"cmp"
	"slices"
)

// TrashedStandby is the Reason of the entries for the volumes of the standbys that were replicating when their project was deleted.
// Each acknowledged commit is on the primary's volume, and on at least one of two such volumes.
const TrashedStandby = "a standby's copy; the project was deleted"

// clockSlack is how much earlier than a snapshot a standby's copy may seem to have changed, because two nodes' clocks are compared.
const clockSlack = Time(60_000)

// ReplicatingNodes returns the StandbyNodes whose member is not unhealthy.
func (s *State) ReplicatingNodes(project, volume string) []string {
	return slices.DeleteFunc(s.StandbyNodes(project, volume), func(node string) bool {
		active, _ := s.GroupWorkloads(s.GroupOfVolume(project, volume))
		return active != nil && slices.ContainsFunc(active.Instances, func(i Instance) bool { return i.Node == node && i.Status == HealthUnhealthy })
	})
}

// replicatingVolumes returns the volumes on the ReplicatingNodes of a project's databases.
func (s *State) replicatingVolumes(p *Project) (volumes []StaleVolumeDelete) {
	for g := range s.DatabaseGroupsOf(p.Name) {
		for _, node := range s.ReplicatingNodes(p.Name, g.Volume) {
			volumes = append(volumes, StaleVolumeDelete{Name: g.Volume, Node: node, Generation: p.VolumeGeneration(g.Volume, node)})
		}
	}
	return volumes
}

// WasCurrent reports whether the entry was a volume of its project, or a standby's copy of one, until the project was deleted, and
// no other copy has been restored since.
func (e *TrashEntry) WasCurrent() bool {
	return (e.Reason == TrashedWithProject || e.Reason == TrashedStandby) && e.SupersededIn == 0 && !e.Purging
}

// hasOneCopy reports whether the entry is from a database that starts on one volume, as opposed to a service with one for each replica.
func (e *TrashEntry) hasOneCopy() bool {
	return e.Reason == TrashedStandby || e.WrittenBy.Engine != "" && !e.WrittenBy.Declared
}

// Excludes reports whether the entries are data for the same volume of a project, so that only one of them can be restored.
func (e *TrashEntry) Excludes(o *TrashEntry) bool {
	return e.Name == o.Name && (e.Node == o.Node || e.hasOneCopy() || o.hasOneCopy())
}

// copiesOf returns the entries of the primary and the standbys that had e's database at its deletion, best first. It returns
// nil for any other volume.
func (s *State) copiesOf(e *TrashEntry) []*TrashEntry {
	copies := slices.DeleteFunc(s.trashOf(e.Project), func(o *TrashEntry) bool {
		return o.Name != e.Name || o.CreateIndex != e.CreateIndex || o.Purging || o.Reason != TrashedWithProject && o.Reason != TrashedStandby
	})
	if !slices.Contains(copies, e) || !slices.ContainsFunc(copies, func(o *TrashEntry) bool { return o.Reason == TrashedStandby }) {
		return nil
	}
	slices.SortStableFunc(copies, func(a, b *TrashEntry) int {
		return cmp.Or(trueFirst(s.readable(a), s.readable(b)), trueFirst(a.Reason == TrashedWithProject, b.Reason == TrashedWithProject),
			trueFirst(a.Measured, b.Measured), cmp.Compare(b.Modified, a.Modified), cmp.Compare(a.Node, b.Node))
	})
	return copies
}

// trueFirst compares two conditions for sorting.
func trueFirst(a, b bool) int {
	if a == b {
		return 0
	} else if a {
		return -1
	}
	return 1
}

// readable reports whether the entry's own data can be read, as far as is known.
func (s *State) readable(e *TrashEntry) bool { return !e.Missing && s.CheckUnreachable(e.Node) != nil }

// predates reports whether the entry's data was last written before that of a snapshot, which may be nil. A standby remains eligible
// while its node is down, so it may have stopped long before the deletion.
func (e *TrashEntry) predates(v *VolumeSnapshot) bool {
	return v != nil && (e.DeletedAt < v.DataTime() || e.Reason == TrashedStandby && e.Measured && e.Modified+clockSlack < v.DataTime())
}

// UndoesDeletion reports whether the entry is one of those that together restore its deleted project. Of a replicated database, that is the
// primary's volume. If that is unavailable, it is the standby's copy that was written last, unless the snapshot is newer.
func (s *State) UndoesDeletion(e *TrashEntry) bool {
	copies := s.copiesOf(e)
	if !e.WasCurrent() || copies == nil {
		return e.WasCurrent()
	}
	if i := slices.IndexFunc(copies, func(o *TrashEntry) bool { return o.Reason == TrashedWithProject }); i >= 0 && copies[0].predates(copies[i].Snapshot) {
		return e == copies[i]
	}
	return e == copies[0]
}

// supersedeCopies records that the restored entries, and not the other copies of their databases, continue in a project.
func (t *tx) supersedeCopies(restored []*TrashEntry, p *Project) {
	for _, e := range restored {
		for _, old := range t.state().copiesOf(e) {
			if other := *old; !slices.Contains(restored, old) {
				other.SupersededIn = p.CreateIndex
				put(t, tableTrash, &other, &other.Indexes)
			}
		}
	}
}

// RestoreCopyCommand returns the command that replaces an unavailable volume with another copy of its database from the trash. It returns ""
// unless the volume is from the same deletion, and such a copy is available and no older than the volume's snapshots.
func (s *State) RestoreCopyCommand(p *Project, r VolumeRecord) string {
	// If the node is only down, the volume may have commits from after its restore, unless the project has never been live.
	if r.Missing == "" && (s.CheckUnreachable(r.Node) != nil || p.Active != "") {
		return ""
	}
	superseded := slices.DeleteFunc(s.Trash(), func(e *TrashEntry) bool {
		continued := e.SupersededIn == p.CreateIndex || r.Missing != "" && p.hasKeyOf(e) // a project that was deleted and restored again has another index
		return e.Project != p.Name || e.Name != r.Name || e.Purging || e.SupersededIn == 0 || !continued
	})
	if len(superseded) == 0 {
		return ""
	}
	e := superseded[len(superseded)-1]
	if copies := s.copiesOf(e); copies != nil {
		e = copies[0]
	}
	if !s.readable(e) || e.predates(s.LatestSnapshot(p.Name, r.Name, r.Node)) {
		return ""
	}
	return "kontiki volume trash restore " + e.ID
}
