package reconcile

import (
	"slices"

	"kontiki/fsm"
)

// planReturn moves replicas to a node that was drained, lost or skipped and has returned, one application at a time. It starts the new
// replicas; planBalance retires the old ones once all are healthy.
func (p *planner) planReturn() {
	n := p.scheduler().Returned()
	// A node that has just come back may fail again.
	if n == nil || p.s.Node(n.ID).State != fsm.NodeReady || p.o.Now-n.StateAt < fsm.Time(p.settings.NodeLost) || p.o.Complete[n.ID] == nil {
		return
	}
	if slices.ContainsFunc(p.actives(), func(d *fsm.Deployment) bool { return p.arriving(d, n.ID) }) {
		return
	}
	finished := !slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool { return n.State == fsm.NodeAway })
	for d := range p.s.NumberedIn(fsm.StatusRunning) { // it may have been placed without the node
		finished = finished && d.StartedIndex > n.RebalanceIndex
	}
	for _, move := range p.scheduler().Moves(n) {
		switch {
		case slices.ContainsFunc(move, failing):
		case slices.ContainsFunc(move, func(d *fsm.Deployment) bool { return !p.settled(d, n.ID) }):
			finished = false
		default:
			for _, d := range move {
				p.start(d, n.ID, fsm.ReasonRebalance)
			}
			return
		}
	}
	if finished && !p.scheduler().Scanning(n) {
		p.emit(fsm.NodeRebalanced{ID: n.ID, Index: n.RebalanceIndex})
	}
}

// arriving reports whether a container of the deployment is starting on the node, or is waiting to take over from another.
func (p *planner) arriving(d *fsm.Deployment, node string) bool {
	return d.IsImage() && (slices.Contains(p.startingOn(d), node) || d.Serves(node) && p.replicas(d) > p.desired(d) && !failing(d))
}

// failing reports whether one of the deployment's replicas is known to have a problem.
func failing(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return i.Status == fsm.HealthUnhealthy || i.Status == fsm.HealthDegraded })
}

// settled reports whether moving the deployment to the node would interfere with nothing: no deployment, job or repair.
func (p *planner) settled(d *fsm.Deployment, node string) bool {
	for j := range p.s.JobsOf(d.Project) {
		if j.Deployment == d.ID && j.Unfinished() != nil {
			return false
		}
	}
	return len(p.running()[d.Project]) == 0 && !p.repairing(node, d.ID) && len(p.startingOn(d)) == 0 && p.replicas(d) <= p.desired(d) &&
		!slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return p.ready(i.Node) && !p.o.Complete[i.Node][d.ID] })
}

// planBalance retires surplus replicas, for example when a node returns after others took over for it. It relies on the
// nodes' reports of the remaining replicas, because a node that has just returned may have nothing running.
func (p *planner) planBalance(r *removals) {
	if len(p.o.Inventories) == 0 {
		return
	}
	for _, d := range p.examined() {
		want := p.desired(d)
		if d.Status != fsm.StatusActive || len(d.Instances) <= want || d.Artifact == nil || p.displaced(d) {
			continue
		}
		if surplus := p.replicas(d) - want; surplus > 0 {
			p.trim(d, surplus, r)
		}
	}
}

// trim retires surplus replicas. It keeps a container on the node with its shared files, then those that may hold data outside their
// volumes, then one on a node that is being rebalanced.
// It first retires those that share a node with other replicas of their service. If one node has a much higher load than another,
// trim retires the replica on that node next. Otherwise it retires the newest replicas. If the deployment has volumes, or all
// replicas may hold data, it always retires the newest replicas, because the older replicas hold the original data.
func (p *planner) trim(d *fsm.Deployment, surplus int, r *removals) {
	if len(p.placing(d)) > 0 || len(p.running()[d.Project]) > 0 || d.Replicated() {
		return
	}
	if project := p.s.Project(d.Project); len(d.Spec.SharedFiles()) > 0 && (project.Restore.Active() || project.Failover.Active()) {
		return // it is not known yet where its files belong
	}
	var all []fsm.Instance
	for _, i := range d.Instances {
		n := p.node(i.Node)
		if !p.keeps(d, n) {
			continue
		}
		if !n.TakesWork() || !p.o.Complete[n.ID][d.ID] || p.repairing(n.ID, d.ID) {
			return
		}
		all = append(all, i)
	}
	returned := ""
	if home := p.filesHome(d); d.Serves(home) && !d.HasVolumes() {
		all = slices.DeleteFunc(all, func(i fsm.Instance) bool { return i.Node == home })
	} else if n := p.scheduler().Returned(); n != nil && d.IsImage() {
		returned = n.ID
	}
	for range surplus {
		empty := slices.DeleteFunc(slices.Clone(all), func(i fsm.Instance) bool { return d.HasVolumes() || p.o.Hosts[i.Node].MayHoldData(d.ID) })
		if len(empty) > 1 {
			empty = slices.DeleteFunc(empty, func(i fsm.Instance) bool { return i.Node == returned })
		}
		candidates := all
		if len(empty) > 0 {
			candidates = p.mostShared(d, empty)
		}
		node := candidates[p.bestToRetire(candidates, len(empty) == 0)].Node
		p.serving()[node]--
		p.retire(d, node, "more replicas than desired", r)
		all = slices.DeleteFunc(all, func(i fsm.Instance) bool { return i.Node == node })
	}
}

// mostShared returns the instances on the nodes with the most replicas of the deployment's service, not counting those that
// this plan retires.
func (p *planner) mostShared(d *fsm.Deployment, all []fsm.Instance) []fsm.Instance {
	count, most := map[string]int{}, 0
	for _, i := range all {
		for _, w := range p.s.Siblings(d) {
			retires := func(b fsm.Body) bool {
				o, ok := b.(fsm.RepairOrder)
				return ok && o.Repair == fsm.RepairRetire && o.Deployment == w.ID && o.Node == i.Node
			}
			if w.Serves(i.Node) && !slices.ContainsFunc(p.out, retires) {
				count[i.Node]++
			}
		}
		most = max(most, count[i.Node])
	}
	return slices.DeleteFunc(slices.Clone(all), func(i fsm.Instance) bool { return count[i.Node] < most })
}

// bestToRetire returns the index of the best instance to retire.
func (p *planner) bestToRetire(all []fsm.Instance, holdData bool) int {
	load, most, last, lowest := p.serving(), 0, 0, 0
	for i, x := range all {
		if load[x.Node] > load[all[most].Node] {
			most = i
		}
		if load[x.Node] < load[all[lowest].Node] {
			lowest = i
		}
		if x.PlacedIndex > all[last].PlacedIndex {
			last = i
		}
	}
	if !holdData && load[all[most].Node]-load[all[lowest].Node] > 1 {
		return most
	}
	return last
}

// serving counts the active deployments on each node.
func (p *planner) serving() map[string]int {
	if p.loads == nil {
		p.loads = map[string]int{}
		for _, d := range p.actives() {
			for _, i := range d.Instances {
				p.loads[i.Node]++
			}
		}
	}
	return p.loads
}
