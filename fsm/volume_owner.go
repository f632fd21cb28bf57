package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// VolumeGeneration counts how often a node's data of a volume has been set aside. The generation is part of the Docker
// volume's name, so a node can never mount data from before it lost the volume.
type VolumeGeneration struct {
	Name       string `json:"name"`
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`
	// Trashed means that the previous generation went to the trash, here or on the node that it was reassigned to.
	Trashed bool `json:"trashed,omitempty"`
}

// VolumeGeneration returns the generation of the Docker volume that the node uses for a volume. p may be nil.
func (p *Project) VolumeGeneration(name, node string) uint64 {
	if p != nil {
		for _, g := range p.VolumeGenerations {
			if g.Name == name && g.Node == node {
				return g.Generation
			}
		}
	}
	return 0
}

// movedAway reports whether the node had one of d's volumes, and no longer has it because it was reassigned.
func (p *Project) movedAway(d *Deployment, node string) bool {
	return slices.ContainsFunc(d.Spec.Container.Volumes, func(v Volume) bool {
		return p != nil && p.volume(v.Name, node) < 0 &&
			slices.ContainsFunc(p.VolumeGenerations, func(g VolumeGeneration) bool { return g.Name == v.Name && g.Node == node && !g.Trashed })
	})
}

// mountsAny reports whether d mounts one of the volumes.
func (d *Deployment) mountsAny(volumes []string) bool { return slices.ContainsFunc(volumes, d.mounts) }

// VolumeGroup returns the sorted volumes on a node that can only be reassigned together with the named ones, because a
// service of the live deployment mounts several of them. The result includes the named volumes that the node has.
func (s *State) VolumeGroup(p *Project, node string, names []string) (group []string) {
	names = s.mountedTogether(p, names)
	for _, r := range p.Volumes {
		if r.Node == node && slices.Contains(names, r.Name) {
			group = append(group, r.Name)
		}
	}
	return group
}

// mountedTogether returns the named volumes and all that the live deployment requires on the same node, sorted.
func (s *State) mountedTogether(p *Project, names []string) []string {
	names = slices.Sorted(slices.Values(names))
	for known := 0; known < len(names); {
		known = len(names)
		for _, w := range s.volumeUsers(p, names) {
			for _, v := range w.Spec.Container.Volumes {
				names = with(names, v.Name)
			}
		}
	}
	return names
}

// volumeUsers returns the workloads of the live deployment that mount one of the volumes, including stopped and one-shot ones.
func (s *State) volumeUsers(p *Project, volumes []string) []*Deployment {
	return slices.DeleteFunc(s.Workloads(s.ActiveOf(p)), func(w *Deployment) bool { return !w.mountsAny(volumes) })
}

// CheckVolumeTarget returns an error if the volumes, and the services that mount them, cannot be reassigned to a node.
func (s *State) CheckVolumeTarget(p *Project, volumes []string, to string) error {
	n := s.Node(to)
	if n == nil {
		return notFound("node", to)
	}
	if err := s.checkNotReplicated(p.Name, volumes); err != nil {
		return err
	}
	users := s.volumeUsers(p, volumes)
	services := slices.DeleteFunc(slices.Clone(users), func(w *Deployment) bool { return w.OneShot })
	// The node may have a service's other volumes, which these then join.
	joins := s.Has(feature.SplitVolumes) && !slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, to) >= 0 })
	var why string
	switch lacking := s.NodeLoads(func(*Deployment) bool { return false })[to].Lacks(n, services...); {
	case !n.TakesWork():
		why = "is " + string(n.Shown())
	case !n.HasDocker():
		why = "has no Docker engine"
	case lacking != "":
		why = "has too little unreserved " + lacking
	}
	for _, w := range users {
		switch constraint := w.Scheduling.Unmet(n); {
		case !n.Runs(w):
			why = cmp.Or(why, "cannot run the image of "+w.DisplayName())
		case constraint != "":
			why = cmp.Or(why, "does not satisfy "+constraint)
		case !w.OneShot && slices.Contains(s.VolumeNodes(w), to) && !joins:
			why = cmp.Or(why, "already has the volumes of "+w.DisplayName())
		}
	}
	if why == "" {
		return nil
	}
	return errs.New(errs.Conflict, "node %s %s", to, why).WithField("to").WithHint("choose another node; list them with: kontiki peers list")
}

// setAside ends a node's use of its data of a volume. The data stays in its Docker volume and is listed in
// Project.StaleVolumes. If the node gets the volume again, it uses a new Docker volume.
func (t *tx) setAside(project, name, node, reason string) {
	p := *t.state().Project(project)
	generation := p.VolumeGeneration(name, node)
	if i := p.volume(name, node); i >= 0 {
		if t.state().staying(node) {
			p.StaleVolumes = append(slices.Clip(p.StaleVolumes), StaleVolume{Name: name, Node: node, Generation: generation, ID: p.Volumes[i].ID, Reason: reason, Since: t.now, WrittenBy: p.VolumeWriters[name]})
		}
		p.Volumes = slices.Delete(slices.Clone(p.Volumes), i, i+1)
	}
	put(t, tableProjects, &p, &p.Indexes)
	t.putGeneration(project, VolumeGeneration{Name: name, Node: node, Generation: t.nextGeneration(&p, name, node)})
}

// claimVolumes prepares a node for receiving volumes. It sets aside the data that former replicas have left there, and must be
// called before the node writes the volumes.
func (t *tx) claimVolumes(project string, volumes []string, node string) {
	for _, name := range volumes {
		if t.state().Project(project).volume(name, node) >= 0 {
			t.setAsideReplica(project, name, node)
		}
	}
}

// reassignment is a change of the node that owns volumes.
type reassignment struct {
	Project  string
	Volumes  []string // a complete group; see State.VolumeGroup
	From, To string   // From may be unreachable or removed
	Snapshot uint64   // number of the snapshot from which To has written the volumes
	Reason   string
}

// reassignVolumes makes a.To the owner of the volumes, whose data it must already have. The live services that mount them are
// retired on a.From and placed on a.To. Stopped ones will start on a.To. The data on a.From is set aside.
func (t *tx) reassignVolumes(a reassignment) {
	t.failDeploymentsUsing(a)
	for _, name := range a.Volumes {
		next := VolumeRecord{Name: name, Node: a.To, Epoch: 1}
		if p := t.state().Project(a.Project); p.volume(name, a.From) >= 0 {
			old := p.Volumes[p.volume(name, a.From)]
			next.Path, next.Epoch, next.Added, next.IncompleteReplay = old.Path, old.Epoch+1, old.Added, old.IncompleteReplay
			next.Base, next.Shared, next.SharedBy, next.RestoredAt = old.Base, old.Shared, old.SharedBy, old.RestoredAt
		}
		t.setAside(a.Project, name, a.From, a.Reason)
		t.setAsideFormerReplicas(a, name)
		t.editVolumes(a.Project, func(p *Project) { *p.record(name, a.To) = next })
	}
	for _, w := range collect(t.state().WorkloadsOf(a.Project)) {
		if w.mountsAny(a.Volumes) {
			t.reassignWorkload(w, a)
		}
	}
	t.endRunsUsing(a)
	t.reassignSnapshots(a)
}

// endRunsUsing ends the job runs that have the volumes on their old node. That node stops them when it returns, and their
// results do not count.
func (t *tx) endRunsUsing(a reassignment) {
	if !t.has(feature.CompletedWork) {
		return
	}
	for _, old := range collect(t.state().JobsOf(a.Project)) {
		i := slices.IndexFunc(old.Runs, func(r JobRun) bool {
			w := t.state().Deployment(r.Deployment)
			return r.Open() && r.Status != JobPending && r.Node == a.From && w != nil && w.mountsAny(a.Volumes)
		})
		if i < 0 {
			continue
		}
		j := old.clone()
		if t.endRun(&j.Runs[i], JobUnknown, "the volumes were reassigned to node "+a.To); !old.Runs[i].NodeLost {
			t.retry(j, old.Runs[i])
		}
		t.storeJob(j)
	}
}

// setAsideFormerReplicas sets aside a reassigned volume's copies on nodes that no longer run it. Until the new owner has started
// its container, nothing else would tell them from the current data.
func (t *tx) setAsideFormerReplicas(a reassignment, name string) {
	s := t.state()
	if !t.has(feature.Lineage) || !s.VolumeInUse(a.Project, name) {
		return
	}
	for _, r := range s.Project(a.Project).Volumes {
		if r.Name == name && r.Node != a.To && r.Missing == "" && !s.runsOrStarts(a.Project, r) {
			t.setAsideReplica(a.Project, name, r.Node)
		}
	}
}

// failDeploymentsUsing fails the deployments in progress that would start a container with the volumes on their old node.
func (t *tx) failDeploymentsUsing(a reassignment) {
	for _, w := range collect(t.state().WorkloadsOf(a.Project)) {
		// Read w again, because a failed service aborts the other services of its deployment.
		if w = t.state().Deployment(w.ID); w != nil && w.Status == StatusRunning && w.mountsAny(a.Volumes) && slices.Contains(w.Targets, a.From) {
			c := w.clone()
			t.giveUp(c, a.From, errs.New(errs.Conflict, "the volumes were reassigned from node %s to node %s", a.From, a.To).WithHint("deploy again"))
			t.store(c)
		}
	}
}

func (t *tx) reassignWorkload(w *Deployment, a reassignment) {
	placing := t.abandonRepairs(a.From, a.Reason, func(r *Repair) bool {
		return r.Deployment == w.ID && (r.Kind == RepairPlace || r.Kind == RepairRestart)
	})
	if placing || w.Serves(a.From) {
		t.orderOnce(&Repair{Kind: RepairRetire, Node: a.From, Project: w.Project, Deployment: w.ID, Reason: a.Reason})
	}
	if w.Status != StatusActive && !w.Live() {
		return
	}
	c := w.clone()
	c.Instances = withoutInstance(c.Instances, a.From)
	if c.Stopped {
		c.Targets = with(without(c.Targets, a.From), a.To)
	} else {
		c.Targets = with(without(t.state().replicaNodes(c), a.From), a.To)
	}
	t.event(c, a.To, eventReason, a.Reason)
	put(t, tableDeployments, c, &c.Indexes)
	if c.Live() && !c.OneShot {
		t.orderOnce(&Repair{Kind: RepairPlace, Node: a.To, Project: c.Project, Deployment: c.ID, Reason: a.Reason})
	}
}

const snapshotReassigned = "the volumes were reassigned to node "

// Reassigned reports whether the snapshot has failed because its volumes got another owner, such as a database's new primary.
func (v *VolumeSnapshot) Reassigned() bool { return strings.HasPrefix(v.Error, snapshotReassigned) }

// reassignSnapshots fails the old owner's pending snapshots, and transfers the history of the volumes to the new owner. Snapshots
// after a.Snapshot are not part of that history: they contain writes that the new owner never had.
func (t *tx) reassignSnapshots(a reassignment) {
	moved := func(name string) bool { return slices.Contains(a.Volumes, name) }
	for _, old := range t.state().VolumeSnapshots(a.Project) {
		v := *old
		switch {
		case v.Node != a.From || !slices.ContainsFunc(v.Volumes, moved):
			continue
		case v.Status == SnapshotPending && v.Recovered != nil && t.state().checkReady(a.From) == nil:
			continue // a recovery reads only a snapshot and the archive
		case v.Status == SnapshotPending:
			v.Status, v.Error, v.FinishedAt = SnapshotFailed, snapshotReassigned+a.To, t.now
		case v.Number <= a.Snapshot && !slices.ContainsFunc(v.Volumes, func(name string) bool { return !moved(name) }):
			v.Origin, v.Node = v.CreatedOn(), a.To
		default:
			continue
		}
		put(t, tableVolumeSnapshots, &v, &v.Indexes)
	}
	if !t.has(feature.Lineage) {
		return
	}
	// Snapshots that also have other volumes stay with the old owner. A recovery must still find them.
	for _, v := range t.state().VolumeSnapshots(a.Project) {
		for _, name := range v.Volumes {
			if v.Node == a.From && v.Number <= a.Snapshot && v.Status == SnapshotComplete && moved(name) && v.inLineage(name) {
				t.editVolumes(a.Project, func(p *Project) {
					if i := p.volume(name, a.To); i >= 0 && v.Number >= p.Volumes[i].Shared {
						p.Volumes[i].Shared, p.Volumes[i].SharedBy = v.Number, a.From
					}
				})
			}
		}
	}
}

// ArchitectureWarning returns a warning if the volumes have a PostgreSQL database, and two nodes have different CPU architectures.
// Otherwise it returns "". The server would start, but some indexes depend on the architecture.
func (s *State) ArchitectureWarning(p *Project, volumes []string, from, to string) string {
	source, target := s.Node(from), s.Node(to)
	if source == nil || target == nil || source.Platform == "" || target.Platform == "" || source.Platform == target.Platform ||
		!slices.ContainsFunc(s.volumeUsers(p, volumes), func(w *Deployment) bool { return w.DatabaseEngine() == EnginePostgres }) {
		return ""
	}
	return "PostgreSQL's data moves from " + source.Platform + " to " + target.Platform + ", where indexes can return wrong results; afterwards, run REINDEX DATABASE in each database"
}
