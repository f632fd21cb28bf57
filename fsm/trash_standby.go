package fsm

import "slices"

// TrashedStandby is the Reason of the entries for the volumes of the standbys that were replicating when their project was deleted.
// Each acknowledged commit is on the primary's volume, and on at least one of two such volumes.
const TrashedStandby = "a standby's copy; the project was deleted"

// replicatingVolumes returns the volumes of a project's reachable, eligible standbys, except those of unhealthy ones.
func (s *State) replicatingVolumes(project string) (volumes []StaleVolumeDelete) {
	for g := range s.DatabaseGroupsOf(project) {
		active, _ := s.GroupWorkloads(g)
		for _, node := range s.StandbyNodes(project, g.Volume) {
			if active == nil || !slices.ContainsFunc(active.Instances, func(i Instance) bool { return i.Node == node && i.Status == HealthUnhealthy }) {
				volumes = append(volumes, StaleVolumeDelete{Name: g.Volume, Node: node, Generation: g.MemberOn(node).Generation})
			}
		}
	}
	return volumes
}

// RestoreStandbyCommand returns the command that replaces a missing volume with a standby's copy from the trash. It returns ""
// unless the project continues the deleted one, and such a copy is available and newer than the volume's snapshots.
func (s *State) RestoreStandbyCommand(p *Project, r VolumeRecord) string {
	last := s.LatestSnapshot(p.Name, r.Name, r.Node)
	for _, e := range slices.Backward(s.Trash()) {
		if e.Project == p.Name && e.Name == r.Name && e.Reason == TrashedStandby && !e.Purging && !e.Missing && s.isReady(e.Node) &&
			p.hasKeyOf(e) && (last == nil || last.DataTime() <= e.DeletedAt) {
			return "kontiki volume trash restore " + e.ID
		}
	}
	return ""
}
