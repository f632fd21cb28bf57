package fsm

import "slices"

// HasVolumes reports whether the deployment's containers keep data on their nodes.
func (d *Deployment) HasVolumes() bool { return d.IsImage() && len(d.Spec.Container.Volumes) > 0 }

// VolumeNodes gives the members that have the data the deployment is to go on with, sorted; none when it begins with empty
// volumes. They are those of the project's last version that worked and had a volume in common with it. A node that is leaving
// gives them up. If history names no node, they are the nodes on which its volumes are recorded.
func (s *State) VolumeNodes(d *Deployment) (nodes []string) {
	if len(d.Spec.Container.Volumes) == 0 || d.Artifact != nil && !d.IsImage() {
		return nil
	}
	if nodes = slices.DeleteFunc(s.lastNodes(d), func(n string) bool { return !s.staying(n) }); len(nodes) > 0 {
		return nodes
	}
	return s.RecordedNodes(d)
}

// lastNodes returns the members that ran the project's last working deployment with one of d's volumes, sorted.
func (s *State) lastNodes(d *Deployment) (nodes []string) {
	for last := range s.DeploymentsOf(d.Project, 0) {
		worked := last.Status == StatusActive || last.Status == StatusSuperseded || last.ID == d.RollbackOf // a preview
		if !worked || !last.HasVolumes() || !last.Spec.SharesVolume(d.Spec) {
			continue
		}
		for n := range s.Nodes() {
			// A container that was replaced has retired: where it ran is told by its targets only.
			had := last.Serves(n.ID) || last.Status == StatusSuperseded && slices.Contains(last.Targets, n.ID)
			if had {
				nodes = append(nodes, n.ID)
			}
		}
		return nodes
	}
	return nil
}

// Parted reports whether the deployment would begin with empty volumes on these nodes, though others have its data.
func (s *State) Parted(d *Deployment, nodes ...string) bool {
	have := s.VolumeNodes(d)
	return len(have) > 0 && !slices.ContainsFunc(nodes, func(n string) bool { return slices.Contains(have, n) })
}

// VolumesOn gives the names of a project's volumes that have data on a node, sorted: those that its next version may go on with, and those
// that wait there since the cluster was restored.
func (s *State) VolumesOn(node string, p *Project) (names []string) {
	looked := map[string]bool{}
	for d := range s.DeploymentsOf(p.Name, 0) {
		for _, v := range d.Spec.Container.Volumes {
			next := &Deployment{Project: p.Name, Spec: Spec{Container: Container{Volumes: []Volume{v}}}}
			if !looked[v.Name] && slices.Contains(s.VolumeNodes(next), node) {
				names = append(names, v.Name)
			}
			looked[v.Name] = true
		}
	}
	for _, k := range p.Kept {
		if k.waits() && k.Holder == node {
			names = append(names, k.Names...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
