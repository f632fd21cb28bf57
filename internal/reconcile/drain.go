package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// planDrains retires the instances of draining nodes once other nodes have taken over, and marks empty nodes as
// drained.
func (p *planner) planDrains(r *removals) {
	for _, n := range p.nodes {
		if n.Drain == "" || n.State != fsm.NodeReady {
			continue
		}
		left := len(p.s.IdleWithVolumesOn(n.ID)) > 0
		for _, d := range slices.Concat(p.actives(), p.ownHostOnly()) {
			if d.Serves(n.ID) {
				left = true
				if p.canRetire(n, d) {
					p.retire(d, n.ID, "the node is being drained", r)
				}
			}
		}
		if !left && n.Drain == fsm.NodeDraining && !p.isBusy(n.ID) {
			p.emit(fsm.NodeStatus{ID: n.ID, State: fsm.NodeDrained, Reason: "no replicas left on the node"})
		}
	}
}

// planEngines retires container instances from nodes that were started without Docker, or that no longer satisfy their
// constraints, once another node serves the deployment. Instances with volumes are never moved.
func (p *planner) planEngines(r *removals) {
	for _, d := range p.examined() {
		if !d.IsImage() || p.displaced(d) {
			continue
		}
		for _, i := range d.Instances {
			n := p.node(i.Node)
			if n == nil || n.Engine != fsm.EngineEmbedded && d.Scheduling.Unmet(n) == "" || !p.ready(n.ID) || placement.Pinned(d, n) || p.repairing(n.ID, d.ID) || !p.servedElsewhere(d, n.ID) {
				continue
			}
			if n.Engine != fsm.EngineEmbedded {
				p.retire(d, n.ID, "the node no longer satisfies the constraint "+d.Scheduling.Unmet(n), r)
				continue
			}
			r.add(n.ID, fsm.RepairOrder{Repair: fsm.RepairCleanup, Node: n.ID, Project: d.Project, Deployment: d.ID,
				Reason: "the node was started without Docker"})
		}
	}
}

// Elsewhere predicts where a node's replicas would move if it were drained now. For each live deployment it returns the
// sorted nodes that would take over, including those already starting a replica. The list is empty if there are enough
// other replicas or no node can take over. Nodes that are not in hosts count as having disk space and a working engine.
func Elsewhere(s *fsm.State, node string, hosts map[string]placement.Host) map[string][]string {
	p := &planner{s: s, settings: s.Settings(), o: Observation{Known: Known{Hosts: hosts}}, load: map[string]int{}}
	for n := range s.Nodes() {
		if n.ID == node && n.Drain == "" {
			c := *n
			c.Drain, n = fsm.NodeDraining, &c
		}
		p.nodes = append(p.nodes, n)
	}
	p.schedule()
	out := map[string][]string{}
	for _, d := range slices.Concat(p.actives(), p.ownHostOnly()) {
		if d.Serves(node) {
			out[d.ID] = p.startingOn(d)
		}
	}
	return out
}

// startingOn returns the sorted nodes that are starting a replica of the deployment, or that this plan orders to start one.
func (p *planner) startingOn(d *fsm.Deployment) []string {
	nodes := p.placing(d)
	for _, b := range p.out {
		if o, ok := b.(fsm.RepairOrder); ok && o.Deployment == d.ID {
			nodes = append(nodes, o.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// isBusy reports whether the node has a pending instance repair, is assigned a repair by this plan, takes part in a
// running deployment, has an open job run, or is receiving volumes.
func (p *planner) isBusy(node string) bool {
	for id := range p.ended {
		if p.s.Deployment(id).Serves(node) {
			return true
		}
	}
	for r := range p.s.PendingRepairs(node) {
		switch r.Kind {
		case fsm.RepairPlace, fsm.RepairRestart, fsm.RepairRetire, fsm.RepairCleanup:
			return true
		}
	}
	for d := range p.s.DeploymentsIn(fsm.StatusRunning) {
		if slices.Contains(d.Targets, node) || d.Builder == node && d.RoleIn(d.Phase) == fsm.RoleBuilder {
			return true
		}
	}
	for range p.s.JobsOn(node) {
		return true
	}
	for project := range p.s.Projects("") {
		if len(project.Incoming(node)) > 0 {
			return true
		}
	}
	return false
}

// replicas returns the number of the deployment's instances that count as replicas.
func (p *planner) replicas(d *fsm.Deployment) int {
	have := 0
	for _, i := range d.Instances {
		if p.keeps(d, p.node(i.Node)) {
			have++
		}
	}
	return have
}

// canRetire reports whether the deployment can leave a draining node, because all possible replacements are serving. An
// instance with volumes stays on the node, and so do those that share source files with it.
func (p *planner) canRetire(n *fsm.Node, d *fsm.Deployment) bool {
	if p.stays(d, n) || p.displaced(d) || p.repairing(n.ID, d.ID) || !p.servedElsewhere(d, n.ID) {
		return false
	}
	return p.replicas(d) >= p.desired(d) || len(p.placing(d)) == 0 && len(p.free(d)) == 0 && !p.awaitsReplacement(d)
}

// awaitsReplacement reports whether a node is still trying to start a missing replica, however often it has failed. A
// deployment that runs on every node gets no replacements.
func (p *planner) awaitsReplacement(d *fsm.Deployment) bool {
	return d.Spec.Replicas > 0 && !d.MayHaveData() && slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool {
		return n.TakesWork() && p.counts(n) && !d.Serves(n.ID) && p.open(n.ID, fsm.RepairPlace, d.ID, "")
	})
}

// servedElsewhere reports whether another schedulable node serves the deployment. It ignores nodes that are repairing
// the deployment, and nodes that have not reported since they reconnected, because those may have nothing running.
// A broken replica replaces only another broken one.
func (p *planner) servedElsewhere(d *fsm.Deployment, node string) bool {
	broken := func(i fsm.Instance) bool { return i.Status == fsm.HealthUnhealthy || i.InCrashLoop() }
	works := !d.Replicated() && slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool { return i.Node == node && !broken(i) })
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
		n, was := p.node(i.Node), p.s.Node(i.Node)
		asked := was != nil && was.State == fsm.NodeReady && p.o.Complete[i.Node] != nil
		return i.Node != node && n != nil && n.TakesWork() && asked && !p.repairing(i.Node, d.ID) && !(works && broken(i))
	})
}

// retire stops a deployment on a node. An image is kept; a site is removed, subject to the removal limit.
func (p *planner) retire(d *fsm.Deployment, node, reason string, r *removals) {
	order := fsm.RepairOrder{Repair: fsm.RepairRetire, Node: node, Project: d.Project, Deployment: d.ID, Reason: reason}
	if d.IsImage() {
		p.emit(order)
		return
	}
	order.Repair = fsm.RepairCleanup
	r.add(node, order)
}
