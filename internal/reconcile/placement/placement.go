// Package placement decides which nodes run a deployment: it filters the eligible nodes and ranks them. Its functions
// are pure and deterministic.
package placement

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Scheduler selects nodes from one view of the cluster.
type Scheduler struct {
	State *fsm.State
	Nodes []*fsm.Node     // all members, sorted by ID
	Hosts map[string]Host // keyed by node ID; a missing node counts as having disk space and a working engine
}

// Schedulable reports whether the node can accept new work: it is reachable, not drained, and has disk space and a
// working engine.
func (s Scheduler) Schedulable(n *fsm.Node) bool {
	h := s.Hosts[n.ID]
	return n.TakesWork() && !h.Full() && h.Engine == ""
}

// Eligible reports whether a new replica of the deployment may start on the node.
func (s Scheduler) Eligible(d *fsm.Deployment, n *fsm.Node) bool {
	return s.Schedulable(n) && Fits(d, n)
}

// Fits reports whether the node meets the deployment's requirements, regardless of its current status.
func Fits(d *fsm.Deployment, n *fsm.Node) bool { return n.Runs(d) && d.Scheduling.Unmet(n) == "" }

// Builders returns the ready nodes that may build a deployment. Whether a source needs Docker is unknown until the
// source is inspected, so nodes with an engine are used whenever there are any.
func (s Scheduler) Builders(d *fsm.Deployment) []*fsm.Node {
	var all, withEngine []*fsm.Node
	for _, n := range s.Nodes {
		if !s.Schedulable(n) {
			continue
		}
		all = append(all, n)
		if n.HasDocker() {
			withEngine = append(withEngine, n)
		}
	}
	if len(withEngine) > 0 || d.IsImage() {
		return withEngine
	}
	return all
}

// Targets returns the sorted ready nodes for a deployment, one per desired replica. It prefers nodes that have its
// volumes or already serve the project, then spreads projects over the other nodes. It returns nil while all nodes with
// the deployment's volumes are unavailable.
func (s Scheduler) Targets(d *fsm.Deployment) []string {
	preferred := s.State.VolumeNodes(d)
	if active := s.State.ActiveFor(d); active != nil && len(preferred) == 0 {
		for _, i := range active.Instances {
			preferred = append(preferred, i.Node)
		}
	}
	ready := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *fsm.Node) bool { return !s.Eligible(d, n) })
	ready = s.Order(d, ready, preferred)
	targets := IDs(ready[:min(len(ready), DesiredReplicas(d, len(ready)))])
	slices.Sort(targets)
	if s.State.Parted(d, targets...) {
		return nil
	}
	return targets
}

// Order sorts the nodes for a new replica of the deployment, best first, starting with the preferred nodes. For a
// service, it drops the nodes that cannot satisfy its resource reservations, and avoids crowded nodes and nodes that
// run its other replicas.
func (s Scheduler) Order(d *fsm.Deployment, nodes []*fsm.Node, preferred []string) []*fsm.Node {
	if !d.IsChild() || d.HasVolumes() { // services that share volumes must all choose the same node
		Rank(nodes, In(preferred), Spread(d.Project))
		return nodes
	}
	loads := s.State.NodeLoads(func(w *fsm.Deployment) bool {
		return w.Project == d.Project && w.Service == d.Service && w.Replica == d.Replica
	})
	replicas := map[string]uint64{}
	for _, w := range s.State.Workloads(s.State.Owner(d)) {
		for _, i := range w.Instances {
			if w.Service == d.Service {
				replicas[i.Node]++
			}
		}
	}
	nodes = slices.DeleteFunc(nodes, func(n *fsm.Node) bool { return loads[n.ID].Lacks(n, d) != "" })
	Rank(nodes, func(n *fsm.Node) uint64 { return replicas[n.ID] }, Prefer(func(n *fsm.Node) bool { return !loads[n.ID].With(d).Crowded(n) }),
		In(preferred), Prefer(func(n *fsm.Node) bool { u := s.Hosts[n.ID].Usage; return u == nil || !u.Crowded() }),
		Spread(d.Project+strings.Repeat("#", d.Replica)))
	return nodes
}

// Usage returns the measured usage of the nodes for placing the services of d, or nil if d cannot have services.
func (s Scheduler) Usage(d *fsm.Deployment) (all map[string]fsm.NodeUsage) {
	if !s.State.Has(feature.NodeCapacity) || !d.IsParent() && (d.IsImage() || d.RollbackOf != "") {
		return nil
	}
	for _, n := range s.Nodes {
		if u := s.Hosts[n.ID].Usage; u != nil {
			if all == nil {
				all = map[string]fsm.NodeUsage{}
			}
			all[n.ID] = *u
		}
	}
	return all
}

// DesiredReplicas returns the deployment's desired number of replicas, given the number of eligible nodes.
func DesiredReplicas(d *fsm.Deployment, nodes int) int {
	switch {
	case d.Spec.Replicas > 0:
		return int(d.Spec.Replicas)
	case d.Spec.Replicas == fsm.ReplicasAuto && d.IsImage():
		return 1
	}
	return nodes
}

// Retained reports whether the node's replicas and blobs still count. They count while the node is away (temporarily
// unreachable), but not once it is lost or leaving.
func Retained(n *fsm.Node) bool {
	return n != nil && n.State != fsm.NodeLost && n.State != fsm.NodeLeaving
}

// Pinned reports whether the deployment has volumes on the node. Until they are reassigned, the instance stays for as long
// as the node is a member, even if it is lost or drained. On any other node it would start with empty volumes.
func Pinned(d *fsm.Deployment, n *fsm.Node) bool {
	return d.HasVolumes() && d.Serves(n.ID) && n.State != fsm.NodeLeaving
}
