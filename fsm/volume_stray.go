package fsm

import (
	"slices"
	"strings"
	"time"

	"kontiki/errs"
)

// VolumeStray reports a volume that the state does not list. A container that was still starting when its deployment was
// replaced, stopped or moved creates such a volume. The data is kept: it becomes a stale volume if other data takes precedence, and
// is otherwise recorded, so that later deployments use it.
type VolumeStray struct {
	Project    string `cbor:"project"`
	Name       string `cbor:"name"`
	Node       string `cbor:"node"`
	Generation uint64 `cbor:"generation,omitempty"`
	// Untracked means that no deployment in the state has created the volume, so it may be newer than the state. It is then also
	// set aside if an operation is about to overwrite it with another node's data.
	Untracked bool `cbor:"untracked,omitempty"`
	// Creator is the ID of the deployment or operation that has created an untracked volume, or "". It says how new the volume is.
	Creator string `cbor:"creator,omitempty"`
	// ProjectIndex is the project's CreateIndex, or 0. It keeps a late report from giving the data to a later project of that name.
	ProjectIndex uint64 `cbor:"project_index,omitempty"`
}

// staleUntracked begins the reason of a stale volume that a VolumeStray has reported as untracked.
const staleUntracked = "untracked volume"

// Untracked reports whether the node has found the volume although the state did not list it.
func (v StaleVolume) Untracked() bool { return strings.HasPrefix(v.Reason, staleUntracked) }

func (b VolumeStray) reason() string {
	if !b.Untracked {
		return "created by a container that was no longer needed"
	}
	if created := IDTime(b.Creator); created != 0 {
		return staleUntracked + ", created at " + created.Std().UTC().Format(time.DateTime) + " UTC"
	}
	return staleUntracked
}

// Kind implements Body.
func (VolumeStray) Kind() Kind { return "volume.stray" }

func init() {
	registerAt(Level9, false, applyVolumeStray, func(b VolumeStray) string { return b.Project })
}

// IsStray reports whether the state neither lists the volume nor expects to record it.
func (s *State) IsStray(v VolumeStray) bool {
	p := s.Project(v.Project)
	if p == nil || v.ProjectIndex != 0 && v.ProjectIndex != p.CreateIndex || !s.staying(v.Node) || CheckVolumeName(v.Name) != nil || v.Generation > 1<<32 ||
		s.HasVolumeData(v.Project, v.Name, v.Node, v.Generation) {
		return false
	}
	overwritten := v.Untracked && p.volume(v.Name, v.Node) < 0 && len(nodesOf(p.Volumes, v.Name)) > 0 && slices.Contains(p.Incoming(v.Node), v.Name)
	return v.Generation != p.VolumeGeneration(v.Name, v.Node) || overwritten || !s.expectsVolume(p, v.Name, v.Node)
}

// Incoming returns the volumes that a move, restore or failover is bringing to a node.
func (p *Project) Incoming(node string) (volumes []string) {
	if r := p.Restore; r.Active() && r.Node == node {
		volumes = append(volumes, r.Volumes...)
	}
	if f := p.Failover; f.Active() && f.To == node {
		volumes = append(volumes, f.Volumes...)
	}
	return volumes
}

// expectsVolume reports whether a node has a record of a volume, or will have one when the work in progress succeeds.
func (s *State) expectsVolume(p *Project, name, node string) bool {
	if p.volume(name, node) >= 0 || slices.Contains(p.Incoming(node), name) {
		return true
	}
	for w := range s.WorkloadsOf(p.Name) {
		if w.mounts(name) && (w.Status == StatusRunning && !w.Unplaced && slices.Contains(w.Targets, node) || w.Live() && (w.Serves(node) || s.placing(w, node))) {
			return true
		}
	}
	return false
}

// placing reports whether a node has been ordered to start a replica of a workload.
func (s *State) placing(w *Deployment, node string) bool {
	return slices.ContainsFunc(collect(s.PendingRepairs(node)), func(r *Repair) bool { return r.Kind == RepairPlace && r.Deployment == w.ID })
}

func applyVolumeStray(t *tx, _ Command, b VolumeStray) (any, error) {
	s := t.state()
	if !s.IsStray(b) {
		return nil, errs.New(errs.StaleReport, "outdated report: volume %q of project %q needs no record", clip(b.Name), clip(b.Project))
	}
	reason := b.reason()
	defer t.groupUntracked(b)
	p := *s.Project(b.Project)
	if b.Generation != p.VolumeGeneration(b.Name, b.Node) {
		p.StaleVolumes = append(slices.Clip(p.StaleVolumes), StaleVolume{Name: b.Name, Node: b.Node, Generation: b.Generation, Reason: reason, Since: t.now})
		put(t, tableProjects, &p, &p.Indexes)
		return nil, nil
	}
	elsewhere := slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == b.Name }) ||
		slices.ContainsFunc(collect(s.Nodes()), func(n *Node) bool { return s.expectsVolume(&p, b.Name, n.ID) })
	t.editVolumes(p.Name, func(p *Project) { p.record(b.Name, b.Node) })
	if elsewhere {
		t.setAside(p.Name, b.Name, b.Node, reason)
	}
	return nil, nil
}

// groupUntracked sets the same Since on a node's untracked volumes that have one creator, so that they are restored together; see SetAsideWith.
func (t *tx) groupUntracked(b VolumeStray) {
	p := *t.state().Project(b.Project)
	added := slices.IndexFunc(p.StaleVolumes, StaleVolumeDelete{Name: b.Name, Node: b.Node, Generation: b.Generation}.matches)
	first := slices.IndexFunc(p.StaleVolumes, func(v StaleVolume) bool { return v.Node == b.Node && v.Reason == b.reason() })
	if b.Untracked && ValidID(b.Creator) && added >= 0 && p.StaleVolumes[first].Name != b.Name {
		p.StaleVolumes = slices.Clone(p.StaleVolumes)
		p.StaleVolumes[added].Since = p.StaleVolumes[first].Since
		put(t, tableProjects, &p, &p.Indexes)
	}
}
