package fsm

import "slices"

// dropInferredOverlap makes a project's stored services exclusive if their compose file may not have asked for overlap.
// Builders below Level9 also allowed overlap if other services wrote to the same volumes, and did not record why. A
// service that does set start-first gets it back with its next deployment.
func (t *tx) dropInferredOverlap(project string) {
	s := t.state()
	inferred, scaled := map[string]bool{}, map[string]bool{}
	for d := range s.DeploymentsOf(project, 0) {
		workloads := s.Workloads(d)
		for _, w := range workloads {
			inferred[w.ID] = inferred[w.ID] || w.mayHaveInferredOverlap(workloads)
			if w.IsChild() && len(d.Member(w.Service).Replicas) > 0 && (d.Status == StatusActive || d.Status == StatusRunning) {
				scaled[w.ID] = true
			}
		}
	}
	for _, w := range collect(s.WorkloadsOf(project)) {
		if !inferred[w.ID] || scaled[w.ID] {
			continue
		}
		w = w.clone()
		w.Spec.Container.Overlap = false
		if !w.Edited() {
			w.Input = "exclusive." + w.Input // the spec no longer matches the builder's input
		}
		put(t, tableDeployments, w, &w.Indexes)
	}
}

// mayHaveInferredOverlap reports whether d is a single-replica service of a compose file that allows overlap, and other
// long-running services in peers write to every volume that d writes to. An update may have added volumes, so one such
// volume is enough for an edited service.
func (d *Deployment) mayHaveInferredOverlap(peers []*Deployment) bool {
	c := d.Spec.Container
	if !d.IsChild() || !c.Overlap || d.OverlapRequested || d.OneShot || d.Scale > 1 || d.Spec.Replicas == ReplicasAll || d.Spec.Build.Auto {
		return false
	}
	written := slices.DeleteFunc(c.NamedVolumes(), func(v Volume) bool { return v.ReadOnly })
	unshared := slices.DeleteFunc(slices.Clone(written), func(v Volume) bool {
		return slices.ContainsFunc(peers, func(peer *Deployment) bool {
			return peer.Service != d.Service && !peer.OneShot &&
				slices.ContainsFunc(peer.Spec.Container.Volumes, func(o Volume) bool { return o.Name == v.Name && !o.ReadOnly })
		})
	})
	return len(unshared) < len(written) && (len(unshared) == 0 || d.Edited())
}
