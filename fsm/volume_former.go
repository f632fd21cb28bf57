package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// CurrentVolumes is like Volumes without the outdated copies that former replicas have left. A copy counts as outdated only
// if its volume is also recorded on a node that last ran it.
func (s *State) CurrentVolumes(p *Project) []VolumeRecord {
	all, ran := s.Volumes(p), Project{Volumes: s.inferVolumes(p)}
	return slices.DeleteFunc(slices.Clone(all), func(r VolumeRecord) bool {
		return r.Missing == "" && ran.volume(r.Name, r.Node) < 0 &&
			slices.ContainsFunc(nodesOf(all, r.Name), func(node string) bool { return ran.volume(r.Name, node) >= 0 })
	})
}

// lastToMount returns the ID of the last workload that ran with each volume that is recorded on several nodes. From Level9 on, it is
// not pruned, because CurrentVolumes requires it to identify the outdated copies.
func (s *State) lastToMount(p *Project) map[string]bool {
	ids := map[string]bool{}
	for _, r := range p.Volumes {
		if nodes := nodesOf(p.Volumes, r.Name); !s.Has(feature.Lineage) || len(nodes) < 2 || r.Node != nodes[0] {
			continue
		}
		for w := range s.WorkloadsOf(p.Name) {
			if (w.Status == StatusActive || w.Status == StatusSuperseded) && w.mounts(r.Name) {
				ids[w.ID] = true
				break
			}
		}
	}
	return ids
}

// withoutOutdated returns a copy of the project without the outdated copies of former replicas. Below Level9, it has all its Volumes.
func (s *State) withoutOutdated(p *Project) *Project {
	c := *p
	if c.Volumes = s.Volumes(p); s.Has(feature.Lineage) && len(c.Volumes) > 1 {
		current := s.CurrentVolumes(p)
		c.Volumes = slices.DeleteFunc(slices.Clone(c.Volumes), func(r VolumeRecord) bool {
			return !slices.Contains(current, r) && s.GroupOfVolume(p.Name, r.Name) == nil
		})
	}
	return &c
}

// OriginalNodes returns those of the nodes that have the original data of d's volumes, or all of them if
// there is no such node.
func (s *State) OriginalNodes(d *Deployment, nodes []string) []string {
	p := s.Project(d.Project)
	if p == nil || len(nodes) < 2 {
		return nodes
	}
	original := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool { // d may not have been built yet
			i := p.volume(v.Name, node)
			return i >= 0 && p.Volumes[i].Added
		})
	})
	if len(original) == 0 {
		return nodes
	}
	return original
}

// markAdded updates VolumeRecord.Added in p after d has mounted a volume on a node. before are the records that p had until then.
func (t *tx) markAdded(p *Project, d *Deployment, before []VolumeRecord, name, node string) {
	if !t.has(feature.Lineage) || d.OneShot || d.Preview {
		return
	}
	if d.Spec.Replicas == 1 { // the only replica has the original data from now on
		for i := range p.Volumes {
			if r := &p.Volumes[i]; r.Name == name {
				r.Added = r.Node != node
			}
		}
	} else if holders := nodesOf(before, name); len(holders) > 0 && !slices.Contains(holders, node) {
		p.record(name, node).Added = true
	}
}

// runsOrStarts reports whether a workload runs with the volume on its node, is about to, or is stopped there.
func (s *State) runsOrStarts(project string, r VolumeRecord) bool {
	return slices.ContainsFunc(collect(s.WorkloadsOf(project)), func(w *Deployment) bool {
		return (w.Live() || w.Status == StatusActive || w.Status == StatusRunning) && w.mounts(r.Name) &&
			(w.Serves(r.Node) || slices.Contains(w.Targets, r.Node) || s.placing(w, r.Node))
	})
}

// setAsideOutdated sets aside the outdated copies of the project's current volumes on a node that is being removed. Afterwards, the
// history no longer shows which replicas were running.
func (t *tx) setAsideOutdated(p *Project, node string) {
	current := t.state().withoutOutdated(p)
	for _, r := range p.Volumes {
		if current.volume(r.Name, r.Node) < 0 && current.volume(r.Name, node) >= 0 && !t.state().runsOrStarts(p.Name, r) {
			t.setAsideReplica(p.Name, r.Name, r.Node)
		}
	}
}

// setAsideReplica sets aside the data that a former replica has left on a node. Its snapshots leave the lineage, or they would count as
// those of the next volume on that node.
func (t *tx) setAsideReplica(project, name, node string) {
	t.setAside(project, name, node, "left by a former replica")
	p := t.state().Project(project)
	for _, v := range t.state().VolumeSnapshots(project) {
		inherited := slices.ContainsFunc(nodesOf(p.Volumes, name), func(holder string) bool { return p.descendsFrom(v, holder, name) })
		if t.has(feature.Lineage) && v.Node == node && slices.Contains(v.Volumes, name) && !inherited {
			t.putLineage(v, with(v.Discarded, name), v.Forked)
		}
	}
}
