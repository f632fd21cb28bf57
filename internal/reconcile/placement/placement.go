// Package placement is the scheduler: it decides which nodes run a workload, by filtering the eligible nodes and ranking
// them. It is deterministic. The leader commits its choices, and Apply only validates them, so the ranking can change
// without a feature level.
package placement

import (
	"cmp"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// Scheduler selects nodes from one view of the cluster. It remembers its choices, so that those of one pass do not all fall on
// the same node. It is not safe for concurrent use.
type Scheduler struct {
	State    *fsm.State
	Nodes    []*fsm.Node     // all members, sorted by ID
	Hosts    map[string]Host // keyed by node ID; a missing node counts as having disk space and a working engine
	ledger   *ledger
	incoming map[string]int64 // see promised
}

// New returns a scheduler for the members of a cluster.
func New(s *fsm.State, hosts map[string]Host) *Scheduler {
	return &Scheduler{State: s, Nodes: slices.Collect(s.Nodes()), Hosts: hosts}
}

// Schedulable reports whether the node can accept new work: it is reachable, not drained, and has disk space and a
// working engine.
func (s *Scheduler) Schedulable(n *fsm.Node) bool { return s.unavailable(n) == "" }

// unavailable returns why the node is not schedulable, or "".
func (s *Scheduler) unavailable(n *fsm.Node) string {
	switch h := s.Hosts[n.ID]; {
	case !n.TakesWork():
		return string(n.Shown())
	case h.Full():
		return "disk full"
	case h.Engine != "":
		return "Docker is not responding"
	}
	return ""
}

// unfit returns why a node with the given load cannot run the workloads, whatever its status, or "".
func unfit(n *fsm.Node, l load, workloads ...*fsm.Deployment) string {
	for _, w := range workloads {
		if !n.Runs(w) {
			return "cannot run the image"
		}
		if constraint := w.Scheduling.Unmet(n); constraint != "" {
			return "does not satisfy " + constraint
		}
	}
	if resource := l.Lacks(n, workloads...); resource != "" {
		return "too little unreserved " + resource
	}
	return ""
}

const unmanagedElsewhere = "the service's host path or driver volume is in use on another node"

// Obstacle returns why a new replica of the workload cannot start on the node, or "".
func (s *Scheduler) Obstacle(w *fsm.Deployment, n *fsm.Node) string {
	if s.lacksData(w, n, nil) {
		return unmanagedElsewhere
	}
	return cmp.Or(s.unavailable(n), unfit(n, s.current().loads[n.ID], w))
}

// Eligible reports whether a new replica of the deployment may start on the node.
func (s *Scheduler) Eligible(d *fsm.Deployment, n *fsm.Node) bool {
	returns := func() bool {
		return s.ReturnsTo(d, n.ID) && s.responds(n) && (!s.Hosts[n.ID].Full() || s.endsOutage(d))
	}
	return (s.Schedulable(n) || returns()) && Fits(d, n) && !s.lacksData(d, n, nil)
}

// endsOutage reports whether w is part of a rollback, or replaces a container that does not serve. Other workloads wait while their disk
// is full, because the engine may be unable to create a container once the old one has been removed.
func (s *Scheduler) endsOutage(w *fsm.Deployment) bool {
	live := s.State.ActiveFor(w)
	return s.State.RollsBack(s.State.Owner(w)) || live == nil || live.Stopped || !slices.ContainsFunc(live.Instances, func(i fsm.Instance) bool { return i.Status.Serving() })
}

// responds reports whether the node is schedulable apart from a drain or a full disk.
func (s *Scheduler) responds(n *fsm.Node) bool {
	return n.State == fsm.NodeReady && s.Hosts[n.ID].Engine == ""
}

// ReturnsTo reports whether w is part of a start, restart or rollback in progress, and the node stores its volumes. Neither a drain nor a
// full disk stops a container with volumes, so they must not keep it down after a restore, or keep a broken deployment live.
func (s *Scheduler) ReturnsTo(w *fsm.Deployment, node string) bool {
	if w.Status != fsm.StatusQueued && w.Status != fsm.StatusRunning || w.Replicated() {
		return false
	}
	d := s.State.Owner(w)
	return d != nil && d.RollbackOf != "" && d.Operation != fsm.OperationScale && slices.Contains(s.State.VolumeNodes(w), node)
}

// lacksData reports whether the workload has to stay on another node, which has its host path or driver volume.
func (s *Scheduler) lacksData(w *fsm.Deployment, n *fsm.Node, planned map[string]fsm.Assignment) bool {
	nodes := s.dataNodes(w, planned)
	return len(nodes) > 0 && !slices.Contains(nodes, n.ID)
}

// dataNodes returns the nodes to which a host path or driver volume ties the workload.
func (s *Scheduler) dataNodes(w *fsm.Deployment, planned map[string]fsm.Assignment) []string {
	if w.OneShot && !w.IsJob() { // a job's node is chosen for each run
		return s.State.MountedDataNodes(w, planned)
	}
	return s.State.UnmanagedDataNodes(w)
}

// Fits reports whether the node meets the deployment's requirements, regardless of its current status.
func Fits(d *fsm.Deployment, n *fsm.Node) bool { return n.Runs(d) && d.Scheduling.Unmet(n) == "" }

// Builders returns the ready nodes that may build a deployment. Whether a source needs Docker is unknown until the
// source is inspected, so nodes with an engine are used whenever there are any.
func (s *Scheduler) Builders(d *fsm.Deployment) []*fsm.Node {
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

// Targets returns the sorted ready nodes on which a deployment starts or continues, at most one per desired replica. It
// returns nil while all nodes with the deployment's volumes are unavailable. A source that has not been built counts as a site.
func (s *Scheduler) Targets(d *fsm.Deployment) []string {
	preferred := s.State.VolumeNodes(d)
	if active := s.State.ActiveFor(d); active != nil && len(preferred) == 0 && !d.IsImage() {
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

// BesideVolumes returns a provisional target for a start of services with volumes that has no Targets: a node with the project's volumes, even if its disk
// is full. Place then decides for each service. It returns nil for other deployments.
func (s *Scheduler) BesideVolumes(d *fsm.Deployment) []string {
	p := s.State.Project(d.Project)
	if d.Operation != fsm.OperationStart || !s.State.Has(feature.LeaderPlacement) || len(d.ServiceNames()) == 0 && !s.State.ActiveOf(p).HasAttached() {
		return nil
	}
	for _, u := range d.Updates {
		if w := s.State.Workload(s.State.ActiveOf(p), u.Name); w == nil || !w.HasVolumes() {
			return nil // Place would fail the deployment, which can wait instead
		}
	}
	for _, n := range s.Nodes {
		if s.responds(n) && !s.State.Parted(d, n.ID) && slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Node == n.ID }) {
			return []string{n.ID}
		}
	}
	return nil
}

// Order sorts the nodes for a new replica of a workload, best first, and drops those that cannot satisfy its reservations.
// preferred lists the nodes that already have its content or volumes.
func (s *Scheduler) Order(d *fsm.Deployment, nodes []*fsm.Node, preferred []string) []*fsm.Node {
	// Sites cause no load. Live services that share volumes are replaced one by one, but must all choose the same node.
	if !d.IsImage() || d.HasVolumes() && d.Live() {
		Rank(nodes, In(preferred), Spread(d.Project))
		return nodes
	}
	a := s.application(d)
	nodes = slices.DeleteFunc(nodes, func(n *fsm.Node) bool { return unfit(n, a.loads[n.ID], d) != "" })
	a.rank([]*fsm.Deployment{d}, nodes, preferred...)
	return nodes
}

// Standby returns the node that should keep a copy of a workload's image, or "". The present load says little about the time
// of a failure, so the standbys of different projects are spread evenly.
func (s *Scheduler) Standby(d *fsm.Deployment, nodes []*fsm.Node) string {
	if nodes = s.Order(d, nodes, nil); len(nodes) == 0 {
		return ""
	}
	Rank(nodes, Prefer(func(n *fsm.Node) bool { return s.hasRoom(n, d) }), Spread(d.Project))
	return nodes[0].ID
}

// hasRoom reports whether a node can run new containers of the workloads without being short of memory, CPU or disk space.
func (s *Scheduler) hasRoom(n *fsm.Node, workloads ...*fsm.Deployment) bool {
	after := s.current().loads[n.ID].with(workloads...)
	return !s.Hosts[n.ID].DockerFull() && !after.Crowded(n) && !fsm.NodeUsage{Memory: s.usage(n, after).Memory}.Crowded()
}

// Usage returns the measured usage of the nodes if Apply may need it to place the services of d, and otherwise nil.
func (s *Scheduler) Usage(d *fsm.Deployment) (all map[string]fsm.NodeUsage) {
	if !s.State.Has(feature.NodeCapacity) || s.State.Has(feature.LeaderPlacement) || len(d.ServiceNames()) == 0 && (d.IsImage() || d.RollbackOf != "") {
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

// Pinned reports whether the deployment has volumes or other data on the node. Until they are reassigned, the instance stays for as long
// as the node is a member, even if it is lost or drained. On any other node it would start with empty volumes.
func Pinned(d *fsm.Deployment, n *fsm.Node) bool {
	return (d.HasVolumes() || d.HasUnmanagedData()) && d.Serves(n.ID) && n.State != fsm.NodeLeaving
}

// follows reports whether w is a service's only replica, and mounts the data that keeps owner on its node. Several replicas spread instead.
func follows(s *fsm.State, w, owner *fsm.Deployment) bool {
	return w.MountsDataOf(owner) && w.Spec.Replicas != fsm.ReplicasAll && len(s.Siblings(w)) == 1
}

// Anchor returns a workload that cannot leave a draining node and with which d shares files there, directly or through other services,
// or nil. Those are source files or, for a single replica, the workload's host path or driver volume. d stays on the node for as long as
// its anchor does. A workload with volumes takes precedence.
func Anchor(s *fsm.State, d *fsm.Deployment, n *fsm.Node) (anchor *fsm.Deployment) {
	if len(d.Spec.SharedFiles())+len(d.Spec.Container.Options().Mounts) == 0 || !d.Serves(n.ID) || !Retained(n) {
		return nil
	}
	nodes, all := slices.Collect(s.Nodes()), s.Workloads(s.Owner(d))
	for i, group := 0, []*fsm.Deployment{d}; i < len(group); i++ {
		for _, w := range all {
			here := w.Live() && !w.OneShot && w.Serves(n.ID) || s.StoppedWithVolumesOn(w, n.ID) || w.Stopped && slices.Contains(s.UnmanagedDataNodes(w), n.ID)
			if !here || w.ID == d.ID || slices.Contains(group, w) || !w.Spec.SharesFiles(group[i].Spec) && !follows(s, group[i], w) {
				continue
			}
			if w.HasVolumes() || w.HasUnmanagedData() {
				return w
			}
			if !slices.ContainsFunc(nodes, func(o *fsm.Node) bool { return o.ID != n.ID && o.TakesWork() && Fits(w, o) }) {
				anchor = w
			}
			group = append(group, w)
		}
	}
	return anchor
}
