package placement

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Predict returns the nodes on which a deployment would run if it started now, using the same code as the leader and
// Apply. The placement depends on the build result, so outcomes lists one deployment, with an Artifact, for each
// possible result. An image that is not built yet may have the platform of any builder.
//
// certain lists the nodes that are used in every case, once for each replica, and possible those that are used in at least
// one. Both are sorted. Nodes that are not in hosts count as having disk space and a working engine.
func Predict(s *fsm.State, hosts map[string]Host, queued *fsm.Deployment, outcomes ...*fsm.Deployment) (certain, possible []string) {
	scheduler := New(s, hosts)
	targets := scheduler.Targets(queued)
	if len(targets) == 0 { // the deployment waits for the nodes that have its volumes, if any
		nodes := s.VolumeNodes(queued)
		return nodes, nodes
	}
	builders := scheduler.Builders(queued)
	if queued.RollbackOf != "" {
		builders = []*fsm.Node{s.Node(targets[0])}
	}
	for _, outcome := range outcomes {
		for _, builder := range builders {
			d := *outcome
			d.Builder, d.Targets, d.Unplaced = builder.ID, targets, s.Has(feature.LeaderPlacement)
			if d.IsImage() && d.Artifact.Image == nil {
				d.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{}}
				if builder.Platform != "" {
					d.Artifact.Image.Platforms = []string{builder.Platform}
				}
			}
			if s.FixTargets(&d) != nil {
				continue // with this outcome the deployment would fail
			}
			if d.Unplaced {
				assignments, _ := scheduler.assign(&d) // without nodes, the outcome adds nothing to the result
				if d.Targets = assignments[d.ID].Nodes; d.Targets == nil {
					continue
				}
			}
			if possible == nil {
				certain = slices.Clone(d.Targets)
			}
			certain = slices.DeleteFunc(certain, func(id string) bool { return !slices.Contains(d.Targets, id) })
			possible = append(possible, d.Targets...)
			// A site starts on more nodes than it needs, and the leader removes the surplus later, so no node is
			// certain.
			if d.Spec.Replicas > 0 && len(d.Targets) > int(d.Spec.Replicas) {
				certain = nil
			}
		}
	}
	slices.Sort(possible)
	return certain, slices.Compact(possible)
}
