package fsm

import "slices"

// LatestReplicatedSnapshot returns the newest snapshot in a volume's lineage that would survive the loss of the volume's node, or nil.
// Copies on lost nodes do not count, and are omitted from the result.
func (s *State) LatestReplicatedSnapshot(project, volume, node string) *VolumeSnapshot {
	surviving := func(old *VolumeSnapshot) *VolumeSnapshot {
		v := *s.WithS3Status(old)
		if v.Node != node { // see VolumeRecord.Base
			v.Origin, v.Node = v.CreatedOn(), node
		}
		v.Copies = slices.DeleteFunc(slices.Clone(v.Copies), func(id string) bool { n := s.Node(id); return n == nil || n.State == NodeLost })
		return &v
	}
	c := s.ChooseSnapshot(SnapshotQuery{Project: project, Volumes: []string{volume}, Node: node, Available: func(v *VolumeSnapshot) bool { return surviving(v).Replicated() }})
	if c.Snapshot == nil {
		return nil
	}
	return surviving(c.Snapshot)
}

// ProtectedByWAL reports whether a failover from the node is expected to lose only the unarchived commits of a volume, when it starts
// from v, which may be nil. The state does not list the WAL, so this is false whenever the archive may not lead from v to the present.
func (s *State) ProtectedByWAL(v *VolumeSnapshot, volume, node string) bool {
	if v == nil || len(s.PlanReplays(v, []string{volume})) == 0 {
		return false
	}
	p := s.Project(v.Project)
	db, _ := s.DatabaseIn(v, volume) // PlanReplays has found it
	// After a gap, the node requests a new base, but only if the project has a schedule.
	superseded := slices.ContainsFunc(s.VolumeSnapshots(p.Name), func(o *VolumeSnapshot) bool {
		return o.Number > v.Number && slices.Contains(o.Volumes, volume) && !slices.Contains(o.Discarded, volume)
	})
	problem := p.ArchiveProblem(node)
	return db.Workload.Supervised() && !s.HasOtherWriter(db, volume) && s.SnapshotPolicy(p).Enabled() && !superseded && problem.Failing == "" && problem.Gap == ""
}

// HasOtherWriter reports whether another live service may write to a database's volume. The WAL does not have those writes.
func (s *State) HasOtherWriter(db Database, volume string) bool {
	return slices.ContainsFunc(s.ActiveWorkloads(s.Project(db.Workload.Project)), func(w *Deployment) bool {
		same := w.ID == db.Workload.ID || db.Former() && w.Service == db.Service
		return !same && !w.OneShot && slices.ContainsFunc(w.Spec.Container.Volumes, func(m Volume) bool { return m.Name == volume && !m.ReadOnly })
	})
}

// VolumeServices returns the sorted names of the services in the project's live deployment that mount the volume. It is
// empty for a project without named services.
func (s *State) VolumeServices(p *Project, volume string) (names []string) {
	for _, w := range s.ActiveWorkloads(p) {
		if w.Service != "" && w.mounts(volume) {
			names = with(names, w.Service)
		}
	}
	return names
}
