package fsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// VolumeRecord states that a node has a volume of a project. It is created when a container that mounts the volume goes live, and lasts
// until the project is deleted or an operator accepts the loss of the data. A project has one record per name and node.
type VolumeRecord struct {
	Name string `json:"name"`
	Node string `json:"node"`           // the node may have been removed from the cluster if the volume is missing
	Path string `json:"path,omitempty"` // path at which the volume was last mounted
	// ID distinguishes the volume from a later volume with the same name. It is empty until the node has reported the ID.
	ID string `json:"id,omitempty"`
	// Epoch counts how often the volume has been reassigned to another node.
	Epoch uint64 `json:"epoch,omitempty"`
	// Missing is the reason why the volume is missing, or empty.
	Missing   string `json:"missing,omitempty"`
	MissingAt Time   `json:"missing_at,omitzero"`
	// Adopt is set when an operator has restored the volume manually. The node's next report is then accepted even if the
	// volume has a different ID.
	Adopt bool `json:"adopt,omitempty"`
	// Base is the number of the snapshot that the data was last restored from, or 0. That snapshot is in the volume's lineage even if it
	// belongs to another node.
	Base uint64 `json:"base,omitempty" level:"9,optional"`
	// RestoredAt is when the last restore or import of the data was requested, or 0.
	RestoredAt Time `json:"-" cbor:"restored_at,omitempty" level:"9,optional"`
	// Shared is the number of the volume's newest snapshot that belongs to another node, or 0. That is one that also has other volumes,
	// or one from after a move that the state does not know of.
	Shared uint64 `json:"-" cbor:"shared,omitempty" level:"9,optional"`
	// SharedBy is the former owner that has kept the snapshot Shared. Its earlier snapshots of the volume are in the lineage too.
	SharedBy string `json:"-" cbor:"shared_by,omitempty" level:"9,optional"`
	// Added is set, from Level9 on, if the volume belongs to an additional replica, which starts empty. The others have the original data.
	Added bool `json:"added,omitempty" level:"9,optional"`
	// RestoreError is why the last automatic restore of the missing volume failed.
	RestoreError string `json:"restore_error,omitempty" level:"9,optional"`
	// IncompleteReplay is set if the volume's last restore has left out archived commits. It is kept here because the recovery of
	// another volume replaces Project.Restore.
	IncompleteReplay *IncompleteReplay `json:"incomplete_replay,omitempty" level:"9,optional"`
}

// FoundVolume is the result of looking up a project's volume by name in a node's Docker engine.
type FoundVolume struct {
	Name    string `cbor:"name"`
	ID      string `cbor:"id,omitempty"`      // empty if there is no such volume that belongs to the project
	Problem string `cbor:"problem,omitempty"` // why ID is empty
	// Generation is the generation that was looked up; see VolumeGeneration.
	Generation uint64 `cbor:"generation,omitempty"`
}

// Mismatch returns why the volume that was found differs from the recorded volume, or "" if they match.
func (r VolumeRecord) Mismatch(f FoundVolume) string {
	switch {
	case f.ID == "":
		return cmp.Or(f.Problem, "the volume was not found in Docker")
	case r.Adopt || r.ID == f.ID || r.ID == "" && r.Missing == "":
		return ""
	}
	return "Docker has a different volume with the same name"
}

// Volumes returns the volumes of a project, sorted by name and node. Below Level8 nothing is recorded, and they are inferred from the
// project's deployments. The caller must not modify the result.
func (s *State) Volumes(p *Project) []VolumeRecord {
	if p == nil {
		return nil
	}
	if s.Has(feature.VolumeRecords) {
		return p.Volumes
	}
	return s.inferVolumes(p)
}

// HasVolumeRecord reports whether the node should already have the project's volume. p may be nil.
func (p *Project) HasVolumeRecord(name, node string) bool {
	return p != nil && p.volume(name, node) >= 0
}

// ExpectedVolumes returns the volumes that a complete backup of the project must contain. These are the volumes that the
// active deployment mounts on the nodes that run it, plus any of that deployment's volumes that are missing.
func (s *State) ExpectedVolumes(p *Project) (out []VolumeRecord) {
	active := s.Workloads(s.ActiveOf(p))
	if len(active) == 0 {
		return nil
	}
	for _, r := range s.withoutOutdated(p).Volumes {
		if slices.ContainsFunc(active, func(d *Deployment) bool {
			return d.mounts(r.Name) && (d.Serves(r.Node) || r.Missing != "" || len(d.Instances) == 0 || slices.Contains(s.replicaNodes(d), r.Node) ||
				d.Stopped && s.Has(feature.SafetySnapshots) || // it keeps the instances of unreachable nodes
				s.GroupOfVolume(p.Name, r.Name) != nil) // its primary's node may have been removed, or have missed an update
		}) {
			out = append(out, r)
		}
	}
	return out
}

// VolumeInUse reports whether a live or stopped deployment of the project, or one of its jobs, mounts a volume of that name.
func (s *State) VolumeInUse(project, name string) bool {
	for d := range s.WorkloadsOf(project) {
		if (d.Live() || d.Stopped && d.Status == StatusActive) && d.mounts(name) {
			return true
		}
	}
	return len(s.jobsMounting(project, name, "")) > 0 || s.oneShotMounts(project, name, "")
}

// VolumeMounted reports whether a live deployment of the project mounts the volume on its node, or is starting there. An enabled
// job counts between its runs too.
func (s *State) VolumeMounted(project string, r VolumeRecord) bool {
	for d := range s.WorkloadsOf(project) {
		if d.Live() && d.mounts(r.Name) && (d.Serves(r.Node) || len(d.Instances) == 0 && slices.Contains(d.Targets, r.Node)) {
			return true
		}
	}
	return slices.ContainsFunc(s.jobsMounting(project, r.Name, r.Node), s.JobEnabled) || s.oneShotMounts(project, r.Name, r.Node) && !s.Project(project).Stopped()
}

// oneShotMounts reports whether a one-shot service of the live deployment mounts a volume on a node, or on any node if that is "".
func (s *State) oneShotMounts(project, volume, node string) bool {
	return s.Has(feature.JobVolumes) && slices.ContainsFunc(s.Workloads(s.ActiveOf(s.Project(project))), func(w *Deployment) bool {
		return w.OneShot && !w.IsJob() && w.mounts(volume) && (node == "" || slices.Contains(s.VolumeNodes(w), node))
	})
}

// Restoring reports whether data from a backup is waiting to be written to a missing volume.
func (p *Project) Restoring(r VolumeRecord) bool {
	return r.Missing != "" && slices.ContainsFunc(p.Kept, func(k KeptVolumes) bool {
		return k.waits() && k.From == r.Node && slices.Contains(k.Names, r.Name)
	})
}

// CheckVolumePlacement returns an error if the deployment would start on the node with an empty or outdated volume, because
// the volume with the current data is on another node or was lost with its node. It does not check that the node still has
// its own volumes; each node verifies that locally.
func (s *State) CheckVolumePlacement(d *Deployment, node string) error {
	p := s.Project(d.Project)
	if p == nil || !d.HasVolumes() {
		return nil
	}
	if err := s.CheckRestore(d, node); err != nil {
		return err
	}
	if decided, err := s.checkMemberPlacement(d, node); decided || len(p.Volumes) == 0 {
		return err
	}
	current := d.Serves(node) || slices.Contains(s.lastNodes(d), node)
	for _, v := range d.Spec.Container.Volumes {
		own := p.volume(v.Name, node)
		if err := s.checkNotLeftBehind(p, d, v.Name, node); err != nil {
			return err
		}
		if own >= 0 && (current || p.Volumes[own].Missing != "") || s.RestoresTo(p, node, v.Name) {
			continue
		}
		var holders []string
		for _, r := range p.Volumes {
			if r.Name != v.Name {
				continue
			}
			if !s.staying(r.Node) && (own < 0 || d.Spec.Replicas == 1) {
				if s.Has(feature.Recovery) && p.AwaitsRecovery(r) { // also after a failed attempt, which is retried
					return VolumeMissing(p.Name, r).WithHint("try again when its restore has finished; follow it with: kontiki volume list %s", p.Name)
				}
				return VolumeMissing(p.Name, r)
			}
			holders = append(holders, r.Node)
		}
		replica := slices.ContainsFunc(holders, func(n string) bool { return n == node || d.Serves(n) || slices.Contains(d.Targets, n) })
		if len(holders) > 0 && (!replica || d.Spec.Replicas == 1 && p.movedAway(d, node)) {
			return storedElsewhere(p.Name, v.Name, holders, node)
		}
	}
	return nil
}

// checkNotLeftBehind returns an error if the only replica of d would start on a node that has no copy of a volume, or a former replica's.
// That happens if the service has moved while it did not mount the volume.
func (s *State) checkNotLeftBehind(p *Project, d *Deployment, volume, node string) *errs.Error {
	holders := nodesOf(p.Volumes, volume)
	if !s.Has(feature.SplitVolumes) || d.Spec.Replicas != 1 || d.Replica > 0 || len(without(holders, node)) == 0 ||
		s.GroupOfVolume(p.Name, volume) != nil || s.RestoresTo(p, node, volume) {
		return nil
	}
	if holders = nodesOf(s.CurrentVolumes(p), volume); slices.Contains(holders, node) || slices.ContainsFunc(holders, func(n string) bool { return !s.staying(n) }) {
		return nil
	}
	return storedElsewhere(p.Name, volume, holders, node)
}

func storedElsewhere(project, volume string, holders []string, node string) *errs.Error {
	return errs.New(errs.Conflict, "volume %q of project %q is stored on node %s, so its data would not be available on node %s", volume, project, strings.Join(holders, ", "), node).
		WithField("volumes").WithHint("all volumes of a container must be on the same node; move this one with `kontiki volume move %s --volume %s --to %s`, or rename it to start with an empty volume", project, volume, node)
}

// RecordedNodes returns the nodes on which the deployment's volumes are recorded, sorted. It returns no nodes if a
// volume was lost with its node, because any other copies are outdated.
func (s *State) RecordedNodes(d *Deployment) (nodes []string) {
	p := s.Project(d.Project)
	if p == nil {
		return nil
	}
	for _, r := range p.Volumes {
		if !slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool { return v.Name == r.Name }) {
			continue
		}
		if !s.staying(r.Node) {
			return nil
		}
		nodes = with(nodes, r.Node)
	}
	return nodes
}

// VolumeMissing returns the error for a container that is not started because a volume is missing.
func VolumeMissing(project string, r VolumeRecord) *errs.Error {
	return errs.New(errs.Conflict, "volume %q of project %q is missing on node %s: %s", r.Name, project, r.Node, r.Missing).WithField("volumes").
		WithHint("see how to restore it with `kontiki volume list %s`, or start with an empty volume by running `kontiki volume accept-empty %[1]s --volume %s --node %s`", project, r.Name, r.Node)
}

// staying reports whether the node is a member that is not being removed.
func (s *State) staying(node string) bool {
	n := s.Node(node)
	return n != nil && n.State != NodeLeaving
}

func (d *Deployment) mounts(name string) bool {
	return d.IsImage() && slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool { return v.Name == name })
}

// createdVolumes returns the volumes that the deployment's containers are certain to have. It omits the volumes that
// keepImageData only assumed for an image from before Level4, and the volumes of a multi-service preview, whose data is
// disposable.
func (d *Deployment) createdVolumes() []Volume {
	declared, _ := d.declared()
	return slices.DeleteFunc(slices.Clone(d.Spec.Container.Volumes), func(v Volume) bool {
		return v.OfPreview() || v.OfImage() && !slices.Contains(declared, v.Path)
	})
}

// volume returns the index of a record in p.Volumes, or -1.
func (p *Project) volume(name, node string) int {
	return slices.IndexFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == name && r.Node == node })
}

// record returns the volume's record, adding it if it does not exist. It modifies p.Volumes, which must not be shared.
func (p *Project) record(name, node string) *VolumeRecord {
	key := VolumeRecord{Name: name, Node: node}
	i, found := slices.BinarySearchFunc(p.Volumes, key, func(a, b VolumeRecord) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	if !found {
		p.Volumes = slices.Insert(p.Volumes, i, key)
	}
	return &p.Volumes[i]
}

// editVolumes applies edit to a copy of the project, and stores the copy if its records changed. It does nothing below Level8.
func (t *tx) editVolumes(project string, edit func(p *Project)) {
	old := t.state().Project(project)
	if old == nil || !t.has(feature.VolumeRecords) {
		return
	}
	p := *old
	p.Volumes = slices.Clone(old.Volumes)
	edit(&p)
	p.dropRecoveries()
	p.dropWriters()
	if t.has(feature.Recovery) {
		p.dropRestoredBackup()
	}
	if len(p.Volumes) == 0 {
		p.Volumes = nil
	}
	if !slices.Equal(p.Volumes, old.Volumes) || !maps.Equal(p.VolumeWriters, old.VolumeWriters) {
		put(t, tableProjects, &p, &p.Indexes)
	}
}

// recordVolumes records the volumes of a live deployment on nodes that run it.
func (t *tx) recordVolumes(d *Deployment, nodes ...string) {
	if !d.HasVolumes() {
		return
	}
	t.editVolumes(d.Project, func(p *Project) {
		before := slices.Clone(p.Volumes)
		for _, node := range nodes {
			for _, v := range d.createdVolumes() {
				if g := t.state().GroupOfVolume(d.Project, v.Name); g != nil {
					t.recordMount(p, d, v, g.PrimaryNode())
				} else {
					t.recordMount(p, d, v, node)
					t.markAdded(p, d, before, v.Name, node)
				}
			}
		}
	})
	for _, node := range nodes {
		t.resumeDrain(node)
		if !t.state().staying(node) { // the node's removal began while the container was starting
			t.orphanVolumes(t.state().Project(d.Project), node)
		}
	}
}

const nodeRemoved = "the node was removed from the cluster"

// orphanVolumes marks the project's volumes as missing on a node that is being removed. If the node only has the volume of a
// former replica, the record is deleted instead, because the current data is on other nodes.
func (t *tx) orphanVolumes(p *Project, node string) {
	if p == nil || !slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Node == node }) {
		return
	}
	s := t.state()
	current, recorded := Project{Volumes: s.inferVolumes(p)}, p
	t.setAsideOutdated(p, node)
	orphaned := func(r VolumeRecord) bool {
		g := s.GroupOfVolume(p.Name, r.Name)
		return r.Node == node && (g == nil || s.stranded(g))
	}
	t.editVolumes(p.Name, func(p *Project) {
		p.Volumes = slices.DeleteFunc(p.Volumes, func(r VolumeRecord) bool {
			return orphaned(r) && s.GroupOfVolume(p.Name, r.Name) == nil && current.volume(r.Name, node) < 0 &&
				slices.ContainsFunc(current.Volumes, func(o VolumeRecord) bool {
					return o.Name == r.Name && (recorded.volume(o.Name, o.Node) >= 0 || !s.Has(feature.SplitVolumes))
				})
		})
		for i := range p.Volumes {
			if r := &p.Volumes[i]; orphaned(*r) {
				r.Missing, r.MissingAt, r.Adopt = nodeRemoved, cmp.Or(r.MissingAt, t.now), false
			}
		}
	})
}

// inferVolumes derives volume records from the deployment history. A volume is assumed to be on the nodes of the last
// active deployment that mounted it, and on the nodes of the live deployments that mount it.
func (s *State) inferVolumes(p *Project) []VolumeRecord {
	var out Project
	seen := map[string]bool{}
	for d := range s.WorkloadsOf(p.Name) {
		if !d.HasVolumes() {
			continue
		}
		for _, v := range d.createdVolumes() {
			var nodes []string
			if d.Live() {
				nodes = d.nodes()
			}
			if !seen[v.Name] && (d.Status == StatusActive || d.Status == StatusSuperseded) {
				seen[v.Name] = true
				nodes = append(nodes, s.lastNodes(&Deployment{Project: p.Name, Spec: Spec{Container: Container{Volumes: []Volume{v}}}})...)
			}
			for _, node := range nodes {
				r := out.record(v.Name, node)
				r.Path = cmp.Or(r.Path, v.Path)
			}
		}
	}
	return out.Volumes
}
