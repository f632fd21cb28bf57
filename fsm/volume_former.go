package fsm

import "slices"

// CurrentVolumes is like Volumes without the outdated copies that former replicas have left. A copy counts as outdated only
// if its volume is also recorded on a node that last ran it.
func (s *State) CurrentVolumes(p *Project) []VolumeRecord {
	all, ran := s.Volumes(p), Project{Volumes: s.inferVolumes(p)}
	return slices.DeleteFunc(slices.Clone(all), func(r VolumeRecord) bool {
		return r.Missing == "" && ran.volume(r.Name, r.Node) < 0 &&
			slices.ContainsFunc(nodesOf(all, r.Name), func(node string) bool { return ran.volume(r.Name, node) >= 0 })
	})
}

// VolumesPrune sets aside the volumes that are not among a project's CurrentVolumes. A restored cluster commits it before it
// removes the old nodes, after which the state no longer shows which replicas were running.
type VolumesPrune struct {
	Project string `cbor:"project"`
}

// Kind implements Body.
func (VolumesPrune) Kind() Kind { return "volumes.prune" }

func init() {
	registerAt(Level9, false, applyVolumesPrune, func(b VolumesPrune) string { return b.Project })
}

func applyVolumesPrune(t *tx, _ Command, b VolumesPrune) (any, error) {
	p := t.state().Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	current := t.state().CurrentVolumes(p)
	for _, r := range p.Volumes {
		if !slices.Contains(current, r) {
			t.setAside(p.Name, r.Name, r.Node, "left by a former replica")
		}
	}
	return nil, nil
}
