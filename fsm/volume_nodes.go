package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// HasVolumes reports whether the deployment's containers keep data on their nodes.
func (d *Deployment) HasVolumes() bool { return d.IsImage() && len(d.Spec.Container.Volumes) > 0 }

// VolumeNodes returns the nodes that have the deployment's volume data, sorted, or no nodes if it starts with empty
// volumes. These are the nodes of the project's last successful deployment that shared a volume with it, excluding
// nodes that are leaving. If the deployment history names no node, the volume records are used instead.
func (s *State) VolumeNodes(d *Deployment) (nodes []string) {
	if len(d.Spec.Container.Volumes) == 0 || d.Artifact != nil && !d.IsImage() {
		return nil
	}
	if nodes = slices.DeleteFunc(s.lastNodes(d), func(n string) bool { return !s.staying(n) || s.givenUp(d, n) }); len(nodes) == 0 {
		nodes = s.RecordedNodes(d)
	}
	if len(nodes) > 0 || !s.Has(feature.Trash) {
		if d.Spec.Replicas == 1 && !d.OneShot && (d.Status == "" || !d.Status.Terminal()) { // a draft or a new deployment may scale down
			return s.OriginalNodes(d, nodes)
		}
		return nodes
	}
	if nodes = s.startingNodes(d); len(nodes) > 0 {
		return nodes
	}
	return s.cleaningNodes(d)
}

// givenUp reports whether d's volumes on a node have gone to the trash, and the node is lost or drained, or they have been created again on
// another. d need not wait for it.
func (s *State) givenUp(d *Deployment, node string) bool {
	p, n := s.Project(d.Project), s.Node(node)
	return p != nil && (n.State == NodeLost || n.Drain != "" || len(s.RecordedNodes(d)) > 0) &&
		!slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Node == node && d.mounts(r.Name) }) &&
		slices.ContainsFunc(p.VolumeGenerations, func(g VolumeGeneration) bool { return g.Node == node && g.Trashed && d.mounts(g.Name) })
}

// startingNodes returns the nodes on which another workload is about to create d's volumes, if none of them is recorded. After
// accept-empty, the live workload and its successor would otherwise each create them on a node of its own.
func (s *State) startingNodes(d *Deployment) (nodes []string) {
	if p := s.Project(d.Project); p == nil || slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return d.mounts(r.Name) }) {
		return nil
	}
	for w := range s.WorkloadsOf(d.Project) {
		live, next := w.Live() && !d.Live(), w.Status == StatusRunning && (d.Live() || d.IsJob() && d.Status == StatusCompleted)
		if !live && !next || !w.HasVolumes() || !w.Spec.SharesVolume(d.Spec) {
			continue
		}
		for n := range s.Nodes() {
			if n.TakesWork() && (live && (w.Serves(n.ID) || s.placing(w, n.ID)) || next && slices.Contains(w.Targets, n.ID)) {
				nodes = with(nodes, n.ID)
			}
		}
	}
	return nodes
}

// cleaningNodes returns the nodes that have yet to clean up after a failed deployment that shared a volume with d. They may
// be about to record that the volume has data; see VolumeKeep. A node that is only away counts too.
func (s *State) cleaningNodes(d *Deployment) (nodes []string) {
	for n := range s.Nodes() {
		for r := range s.PendingRepairs(n.ID) {
			if r.Kind != RepairCleanup || r.Project != d.Project || !n.TakesWork() && (n.State != NodeAway || n.Drain != "") {
				continue
			}
			if w := s.Deployment(r.Deployment); w != nil && w.Status.InVain() && w.HasVolumes() && w.Spec.SharesVolume(d.Spec) && slices.Contains(w.Targets, n.ID) {
				nodes = with(nodes, n.ID)
			}
		}
	}
	return nodes
}

// lastNodes is like historyNodes, but replaces the nodes whose volumes have since been reassigned with the new owners.
func (s *State) lastNodes(d *Deployment) []string {
	p, nodes := s.Project(d.Project), s.historyNodes(d)
	moved := func(node string) bool { return p.movedAway(d, node) }
	if !slices.ContainsFunc(nodes, moved) {
		return nodes
	}
	for _, r := range p.Volumes {
		if r.Epoch > 0 && s.Node(r.Node) != nil && slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool { return v.Name == r.Name }) {
			nodes = with(nodes, r.Node)
		}
	}
	return slices.DeleteFunc(nodes, moved)
}

// historyNodes returns the sorted cluster members that ran the project's last successful deployment that used one of d's
// volumes.
func (s *State) historyNodes(d *Deployment) (nodes []string) {
	for _, live := range s.ActiveWorkloads(s.Project(d.Project)) { // check the active services first: an unchanged service that kept running may be older than superseded deployments
		if live.Replicated() && live.Spec.SharesVolume(d.Spec) {
			return s.primaryNodes(live)
		}
		if live.Stopped && live.Spec.SharesVolume(d.Spec) {
			return slices.DeleteFunc(slices.Clone(live.Targets), func(n string) bool { return s.Node(n) == nil })
		}
		if live.IsChild() && len(live.Instances) > 0 && live.Spec.SharesVolume(d.Spec) {
			return s.replicaNodes(live)
		}
	}
	for last := range s.WorkloadsOf(d.Project) {
		worked := last.Status == StatusActive || last.Status == StatusSuperseded || last.ID == d.RollbackOf // also accept the rollback target, which may be a preview
		if !worked || !last.HasVolumes() || !last.Spec.SharesVolume(d.Spec) {
			continue
		}
		if last.Replicated() {
			return s.primaryNodes(last)
		}
		if last.Status == StatusActive && len(last.Instances) > 0 && s.Has(feature.ResumingReplicas) {
			return s.replicaNodes(last)
		}
		for n := range s.Nodes() {
			// A superseded deployment's containers have been retired, so only its targets show where it ran.
			had := last.Serves(n.ID) || last.Status == StatusSuperseded && slices.Contains(last.Targets, n.ID)
			if had {
				nodes = append(nodes, n.ID)
			}
		}
		return nodes
	}
	return nil
}

// replicaNodes returns the sorted nodes of an active workload's instances, and those on which a replica has data but has yet to start
// again, such as after a move.
func (s *State) replicaNodes(w *Deployment) []string {
	nodes := w.nodes()
	if !s.Has(feature.ResumingReplicas) || w.IsChild() && w.Spec.Replicas == 1 || w.Replicated() || // each replica of a Compose service is a child of its own
		w.Spec.Replicas > 0 && len(nodes) >= int(w.Spec.Replicas) {
		return nodes
	}
	for _, r := range s.Project(w.Project).Volumes {
		if r.Missing == "" && w.mounts(r.Name) && slices.Contains(w.Targets, r.Node) {
			nodes = with(nodes, r.Node)
		}
	}
	return nodes
}

// Parted reports whether the deployment would start with empty volumes on these nodes, although other nodes have its
// data.
func (s *State) Parted(d *Deployment, nodes ...string) bool {
	have := s.VolumeNodes(d)
	return len(have) > 0 && !slices.ContainsFunc(nodes, func(n string) bool { return slices.Contains(have, n) })
}

// VolumesOn returns the sorted names of a project's volumes that have data on a node: the volumes that the project's next
// deployment may reuse, and the volumes whose backup data is waiting on the node to be restored.
func (s *State) VolumesOn(node string, p *Project) (names []string) {
	looked := map[string]bool{}
	for d := range s.WorkloadsOf(p.Name) {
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
