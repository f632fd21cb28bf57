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

// ProtectedByWAL reports whether a failover from the node would roll the database in a volume forward from v, and the node has reported no
// problem with its archive. v may be nil.
func (s *State) ProtectedByWAL(v *VolumeSnapshot, volume, node string) bool {
	if v == nil || len(s.PlanReplays(v, []string{volume})) == 0 {
		return false
	}
	problem := s.Project(v.Project).ArchiveProblem(node)
	return problem.Failing == "" && problem.Gap == ""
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
