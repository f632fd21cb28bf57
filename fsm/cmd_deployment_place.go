package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
)

// DeploymentPlace assigns the workloads of a deployment that awaits placement to the nodes that the leader has chosen. It
// is rejected with errs.StaleReport if the state no longer allows that choice; the leader then chooses again.
type DeploymentPlace struct {
	ID        string                `cbor:"id"`
	Workloads map[string]Assignment `cbor:"workloads"` // by ID, for every workload in State.PlacementGroups
	// Skipped lists the unavailable nodes that would have received a replica that now shares a node with another. They get
	// replicas when they return; see Node.RebalanceIndex.
	Skipped []string `cbor:"skipped,omitempty"`
}

// Assignment is the scheduler's choice for one workload.
type Assignment struct {
	// Nodes has one node for each replica. It may repeat a node only if Deployment.CanShareNodes is true.
	Nodes  []string `cbor:"nodes"`
	Reason string   `cbor:"reason"`
}

// Kind implements Body.
func (DeploymentPlace) Kind() Kind { return "deployment.place" }

func init() {
	registerAt(Level9, false, applyDeploymentPlace, func(b DeploymentPlace) string { return b.ID })
}

// AwaitsPlacement reports whether a numbered deployment has its images and is waiting for a DeploymentPlace.
func (d *Deployment) AwaitsPlacement() bool { return d.WaitingFor == waitingForScheduler }

// CanShareNodes reports whether a single container's replicas may run on the same node. They may not if they would
// write to the same storage or listen on the same ports.
func (d *Deployment) CanShareNodes() bool {
	return !d.IsChild() && !d.Preview && !IsPreviewName(d.Project) && d.Spec.Replicas > 1 && d.Spec.Replicas <= maxChildren &&
		!d.HasVolumes() && !d.Spec.Exclusive() && !d.Spec.Container.Options().HostNetwork
}

// PlacementGroup is a set of new workloads that must run on the same node, because they share volumes or files.
type PlacementGroup struct {
	Workloads []*Deployment
	DataNodes []string // the nodes that store the volumes; nil if there are no volumes, or only new ones
}

// PlacementGroups partitions the workloads that d created. Groups with volumes come first.
func (s *State) PlacementGroups(d *Deployment) (out []PlacementGroup, err *errs.Error) {
	all := s.Workloads(d)
	groups := volumeGroups(all)
	for _, w := range all {
		if !w.isGrouped() {
			groups = append(groups, []*Deployment{w})
		}
	}
	for _, group := range groups {
		g := PlacementGroup{Workloads: slices.DeleteFunc(slices.Clone(group), func(w *Deployment) bool { return w.CreatedBy() != d.ID })}
		if len(g.Workloads) == 0 {
			continue
		}
		if g.DataNodes, err = s.groupNodes(group); err != nil {
			return nil, err
		}
		if g.DataNodes == nil {
			g.DataNodes = sharedFilesNodes(d, group)
		}
		out = append(out, g)
	}
	return out, nil
}

// Supersedes reports whether the live workload w will stop once d is live.
func (d *Deployment) Supersedes(w *Deployment) bool {
	return w.Project == d.Project && w.Status == StatusActive && !d.Preview && d.Status != StatusSuperseded && !d.Includes(w)
}

func applyDeploymentPlace(t *tx, _ Command, b DeploymentPlace) (any, error) {
	s := t.state()
	d := s.Deployment(b.ID)
	if d == nil {
		return nil, notFound("deployment", b.ID)
	}
	if !d.AwaitsPlacement() {
		return nil, errs.New(errs.StaleReport, "deployment %s is not waiting to be placed", b.ID)
	}
	if err := s.checkPlacement(d, b.Workloads); err != nil {
		return nil, err
	}
	for _, n := range collect(s.Nodes()) {
		if c := *n; slices.Contains(b.Skipped, n.ID) {
			t.requestRebalance(&c)
			put(t, tableNodes, &c, &c.Indexes)
		}
	}
	d = d.clone()
	d.WaitingFor = ""
	switch a := b.Workloads[d.ID]; {
	case d.IsParent():
		t.placeServices(d, func(c *Deployment) Assignment { return b.Workloads[c.ID] })
	case len(sortedSet(a.Nodes)) < len(a.Nodes):
		t.replicate(d)
		t.placeServices(d, func(c *Deployment) Assignment { return Assignment{a.Nodes[c.Replica:][:1], a.Reason} })
	default:
		t.assign(d, a)
		t.enter(d, t.level().Next(d.Phase))
	}
	t.store(d)
	return nil, nil
}

// checkPlacement verifies that the assignments are complete, keep every workload with its data, and meet its requirements.
func (s *State) checkPlacement(d *Deployment, assignments map[string]Assignment) error {
	groups, err := s.PlacementGroups(d)
	if err != nil {
		return err
	}
	loads := s.NodeLoads(func(w *Deployment) bool { return w.CreatedBy() == d.ID || d.Supersedes(w) })
	for _, g := range groups {
		nodes := assignments[g.Workloads[0].ID].Nodes
		if err := g.checkAssignments(assignments, nodes); err != nil {
			return err
		}
		stores := func(id string) bool { return slices.Contains(g.DataNodes, id) }
		if g.DataNodes != nil && !slices.ContainsFunc(nodes, stores) {
			return errs.New(errs.StaleReport, "the volumes of %s are on %s", g.Workloads[0].DisplayName(), strings.Join(g.DataNodes, ", "))
		}
		for _, id := range nodes {
			n := s.Node(id)
			if n == nil || !n.TakesWork() && !stores(id) || loads[id].Lacks(n, g.Workloads...) != "" ||
				slices.ContainsFunc(g.Workloads, func(w *Deployment) bool { return !n.Runs(w) || w.Scheduling.Unmet(n) != "" }) {
				return errs.New(errs.StaleReport, "node %q cannot run %s", clip(id), g.Workloads[0].DisplayName())
			}
			loads[id] = loads[id].With(slices.DeleteFunc(slices.Clone(g.Workloads), func(w *Deployment) bool { return w.OneShot })...)
		}
	}
	return nil
}

// checkAssignments verifies that every workload of the group is assigned to nodes, and may have that many replicas.
func (g PlacementGroup) checkAssignments(assignments map[string]Assignment, nodes []string) error {
	for _, w := range g.Workloads {
		a, want := assignments[w.ID], int(w.Spec.Replicas)
		valid := len(nodes) > 0 && (w.Spec.Replicas == ReplicasAll || len(nodes) <= want)
		if len(sortedSet(nodes)) < len(nodes) {
			valid = w.CanShareNodes() && len(nodes) == want
		}
		if !valid || !slices.Equal(a.Nodes, nodes) || a.Reason == "" || len(a.Reason) > 1000 || !Printable(a.Reason) {
			return errs.New(errs.BadCommand, "invalid placement of %s", w.DisplayName())
		}
	}
	return nil
}

func sortedSet(ids []string) []string { return slices.Compact(slices.Sorted(slices.Values(ids))) }

// assign records the nodes of a workload.
func (t *tx) assign(w *Deployment, a Assignment) {
	w.Targets, w.PlacementReason, w.Unplaced = sortedSet(a.Nodes), a.Reason, false
	t.event(w, "", eventPlaced, strings.Join(w.Targets, ", "), a.Reason)
}

// placeServices assigns the children of d to their nodes, and lets them start.
func (t *tx) placeServices(d *Deployment, assignment func(*Deployment) Assignment) {
	for _, c := range t.state().children(d) {
		if c.Status == StatusRunning {
			c = c.clone()
			t.assign(c, assignment(c))
			put(t, tableDeployments, c, &c.Indexes)
		}
	}
	t.startServices(d)
}

// replicate turns a single container's deployment into a parent with one unnamed service, because a workload has at most
// one instance on a node. The parent keeps its artifact and spec, so the deployments that are derived from it start as
// plain deployments again; see State.reuse.
func (t *tx) replicate(d *Deployment) {
	t.startChild(d, t.unnamedChild(d))
	t.addReplicas(d)
}

// unnamedChild makes d a parent, and returns the child that runs its container, not yet started.
func (t *tx) unnamedChild(d *Deployment) *Deployment {
	c := d.newChild(Service{Spec: d.Spec, Scheduling: d.Scheduling})
	c.Spec.Container.ImageVolumes = d.Spec.Container.ImageVolumes // an update copies this spec, and may scale down to one replica
	c.Artifact, c.RollbackOf, c.TasksPending = d.Artifact, cmp.Or(d.RollbackOf, d.ID), t.state().RunsTasks(d)
	d.Members = []Member{{Routes: []Route{{}}, Deployment: c.ID}}
	return c
}

// hasNamedServices reports whether d is the parent of services that a compose file or a Procfile declared.
func (d *Deployment) hasNamedServices() bool { return d.IsParent() && d.Members[0].Name != "" }
