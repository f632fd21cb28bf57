package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// MayHaveServed reports whether the service has passed its health check on the node. Other services can use it from then on, even
// if its deployment never goes live; see State.View.
func (d *Deployment) MayHaveServed(node string) bool {
	check := d.Step(PhaseHealthCheck, node)
	return d.IsChild() && !d.OneShot && check != nil && (check.State == StepDone || d.Rechecked)
}

// leftData reports whether the workload has failed after it may have written more on the node than its initial data.
func (d *Deployment) leftData(node string) bool {
	ranTask := (d.OneShot || len(d.Spec.Container.Release) > 0) && d.Step(PhaseCopyingFiles, node) != nil
	return d.Status.InVain() && !d.Preview && !d.IsJob() && (ranTask || d.MayHaveServed(node))
}

// recordUnreported records the new volumes of a failed workload as missing on a node that is being removed, because that node can
// no longer report them; see VolumeKeep.
func (t *tx) recordUnreported(d *Deployment, node string) {
	s := t.state()
	if !t.has(feature.Trash) || d == nil || !d.HasVolumes() || !d.leftData(node) || IsPreviewName(d.Project) || d.Replicated() {
		return
	}
	t.editVolumes(d.Project, func(p *Project) {
		for _, v := range d.createdVolumes() {
			retried := func(n *Node) bool { return n.ID != node && s.expectsVolume(p, v.Name, n.ID) }
			if v.ReadOnly || len(nodesOf(p.Volumes, v.Name)) > 0 || s.VolumeInUse(p.Name, v.Name) || slices.ContainsFunc(collect(s.Nodes()), retried) {
				continue
			}
			t.recordMount(p, d, v, node)
			r := p.record(v.Name, node)
			r.Missing, r.MissingAt = nodeRemoved, t.now
		}
	})
}

// formerDataNodes returns the nodes on which a failed workload or a removed service has last left data in the host path or driver
// volume of w, unless a later one is live with it.
func (s *State) formerDataNodes(w *Deployment) (nodes []string) {
	unused := s.Has(feature.ReplacedData) && !slices.ContainsFunc(s.ActiveWorkloads(s.Project(w.Project)), func(live *Deployment) bool {
		return live.Service == w.Service && w.sharesUnmanaged(live) || w.takesUnmanagedData(live)
	})
	for old := range s.WorkloadsOf(w.Project) {
		removed := unused && old.Status == StatusSuperseded
		switch {
		case removed && old.Service == w.Service && w.sharesUnmanaged(old) && !old.HasUnmanagedData(): // it has run on any node since
			return nil
		case old.Preview || !w.takesUnmanagedData(old):
		case !removed && (old.Status == StatusActive || old.Status == StatusSuperseded):
			return nil
		case removed || slices.ContainsFunc(old.Targets, old.leftData):
			for _, id := range old.Targets {
				if (removed || old.leftData(id)) && s.staying(id) && w.Scheduling.Unmet(s.Node(id)) == "" {
					nodes = with(nodes, id)
				}
			}
			return nodes
		}
	}
	return nil
}
