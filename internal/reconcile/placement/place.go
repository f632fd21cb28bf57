package placement

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
)

// Place chooses the nodes for the workloads of a deployment that awaits placement, and counts them in later decisions. It
// returns an error if the deployment cannot run. It returns neither while it needs a node that may be available again soon.
func (s *Scheduler) Place(d *fsm.Deployment) (map[string]fsm.Assignment, *errs.Error) {
	out, err := s.assign(d)
	for _, w := range s.State.Workloads(d) {
		if a, placed := out[w.ID]; placed {
			s.current().remove(w)
			s.Reserve(w, a.Nodes...)
		}
	}
	return out, err
}

// Skipped returns the unavailable nodes that could run a service of d, if Place has put several of its replicas on one node.
func (s *Scheduler) Skipped(d *fsm.Deployment) (nodes []string) {
	count := map[serviceOn]int{}
	var shared []*fsm.Deployment
	for _, r := range s.current().replicas[d.Project] {
		if on := (serviceOn{r.Service, r.node}); d.Includes(r.Deployment) {
			if count[on]++; count[on] > 1 && movable(r.Deployment) {
				shared = append(shared, r.Deployment)
			}
		}
	}
	for _, n := range s.Nodes {
		if Retained(n) && n.Drain == "" && !s.Schedulable(n) && slices.ContainsFunc(shared, func(w *fsm.Deployment) bool { return Fits(w, n) }) {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// assign is like Place, but does not affect later decisions.
func (s *Scheduler) assign(d *fsm.Deployment) (map[string]fsm.Assignment, *errs.Error) {
	groups, err := s.State.PlacementGroups(d)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(groups, func(a, b fsm.PlacementGroup) int { return cmp.Compare(placementOrder(a), placementOrder(b)) })
	a, out := s.application(d), map[string]fsm.Assignment{}
	for _, g := range groups {
		a.pending = append(a.pending, slices.DeleteFunc(slices.Clone(g.Workloads), func(w *fsm.Deployment) bool { return w.Replica > 0 })...)
	}
	for _, g := range groups {
		a.pending = slices.DeleteFunc(a.pending, func(w *fsm.Deployment) bool { return slices.Contains(g.Workloads, w) })
		candidates, err := a.candidates(g, out)
		if len(candidates) == 0 {
			return nil, err
		}
		w := g.Workloads[0]
		assignment := a.choose(g.Workloads, candidates, s.replicaCount(w, len(candidates)))
		switch {
		case w.Spec.Replicas == fsm.ReplicasAll:
			assignment.Reason = "the service runs on every eligible node"
		case g.DataNodes != nil:
			assignment.Reason = "the node stores the service's volumes"
		}
		for _, w := range g.Workloads {
			out[w.ID] = assignment
		}
	}
	return out, nil
}

// placementOrder starts with the groups that have no choice of node. Services with data in a host path or driver volume are next, so that
// others that mount it can follow them.
func placementOrder(g fsm.PlacementGroup) int {
	switch {
	case g.DataNodes != nil:
		return 0
	case slices.ContainsFunc(g.Workloads, (*fsm.Deployment).HasUnmanagedData):
		return 1
	}
	return 2
}

// replicaCount returns how many replicas of w start on the given number of candidates. They share nodes only if the cluster is
// too small for them. If nodes are merely unavailable, the missing replicas start when those return.
func (s *Scheduler) replicaCount(w *fsm.Deployment, candidates int) int {
	want, members := DesiredReplicas(w, candidates), 0
	for _, n := range s.Nodes {
		if n.State != fsm.NodeLeaving && Fits(w, n) {
			members++
		}
	}
	if want > members && w.CanShareNodes() && w.Scheduling.Memory+w.Scheduling.MilliCPU == 0 {
		return want
	}
	return min(want, candidates)
}

// candidates returns the nodes that can run a group. If there are none, the error says why, unless waiting may help.
func (a *application) candidates(g fsm.PlacementGroup, planned map[string]fsm.Assignment) (nodes []*fsm.Node, err *errs.Error) {
	w := g.Workloads[0]
	var stranded []*fsm.Node // unavailable nodes that store the volumes
	var obstacles []string
	wait := false
	for _, n := range a.Nodes {
		stores := slices.Contains(g.DataNodes, n.ID)
		if g.DataNodes != nil && !stores && w.Spec.Replicas == 1 {
			continue
		}
		switch unfit, unavailable := unfit(n, a.loads[n.ID], g.Workloads...), a.unavailable(n); {
		case slices.ContainsFunc(g.Workloads, func(w *fsm.Deployment) bool { return a.lacksData(w, n, planned) }):
			obstacles = append(obstacles, n.ID+": "+unmanagedElsewhere)
		case unfit != "":
			obstacles = append(obstacles, n.ID+": "+unfit)
		case unavailable == "":
			nodes = append(nodes, n)
		case stores && w.Spec.Replicas > 1 && !w.Replicated() && a.responds(n) && (n.Drain == "" || a.ReturnsTo(w, n.ID)):
			nodes = append(nodes, n) // or an empty replica would take the place of one with data
		case stores:
			stranded = append(stranded, n)
		default:
			obstacles = append(obstacles, n.ID+": "+unavailable)
			wait = wait || a.recovering(n)
		}
	}
	if g.DataNodes != nil && !slices.ContainsFunc(nodes, func(n *fsm.Node) bool { return slices.Contains(g.DataNodes, n.ID) }) {
		// The deployment then waits for those nodes, or fails when they are lost.
		return stranded, errs.New(errs.Conflict, "%s must run on the node that stores its volumes (%s)", w.DisplayName(), strings.Join(obstacles, "; ")).
			WithHint("move the volumes with kontiki volume move, or make the node eligible by changing its labels or the service's image, constraints or reservations")
	}
	if w.Spec.Replicas > 1 && !w.Replicated() && slices.ContainsFunc(stranded, a.recovering) {
		return nil, nil // wait, or an empty replica would take the place of one with data
	}
	if len(nodes) > 0 || wait {
		return nodes, nil
	}
	err = errs.New(errs.Conflict, "no node can run %s (%s)", w.DisplayName(), strings.Join(obstacles, "; "))
	if home := a.dataNodes(w, planned); len(home) > 0 && w.OneShot {
		return nil, err.WithHint("it mounts another service's data on node %s: start or undrain the node, or change the image or reservations of %s. "+
			"If other nodes have the same data, add a constraint that excludes that node", home[0], w.DisplayName())
	} else if len(home) > 0 && a.State.ActiveFor(w) == nil && len(a.State.Displaced(w)) == 0 {
		return nil, err.WithHint("start or undrain node %s, on which a removed service or a failed deployment has left the service's data. To do without that data, remove the node or deploy with a constraint that excludes it", home[0])
	} else if len(home) > 0 {
		return nil, err.WithHint("start or undrain node %s. To move the service instead, run `%s`, provide its data on another node, and deploy with a constraint that selects that node",
			home[0], w.StopCommand())
	}
	return nil, err.WithHint("change the service's constraints or reservations, or add or label a node")
}

// recovering reports whether a node is unavailable for a reason that ends, or becomes final, within the node-lost timeout.
func (s *Scheduler) recovering(n *fsm.Node) bool {
	h := s.Hosts[n.ID]
	return n.Drain == "" && (n.State == fsm.NodeAway || n.State == fsm.NodeReady && h.Engine != "" && !h.EngineDownFor(s.State.Settings().NodeLost.Std()))
}
