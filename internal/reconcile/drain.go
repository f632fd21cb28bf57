package reconcile

import (
	"slices"

	"kontiki/fsm"
)

// counts reports whether what the node serves counts as a replica: not when it is lost, leaving or draining, nor when its engine
// has failed for as long as makes a node lost.
func (p *planner) counts(n *fsm.Node) bool {
	return stays(n) && n.Drain == "" && !p.o.Hosts[n.ID].dead(p.settings.NodeLost.Std())
}

// planDrains retires from drained nodes what others serve by now, and says when such a node serves nothing any more.
func (p *planner) planDrains(r *removals) {
	for _, n := range p.nodes {
		if n.Drain == "" || n.State != fsm.NodeReady {
			continue
		}
		left := false
		for _, d := range slices.Concat(p.actives(), p.ownHostOnly()) {
			if d.Serves(n.ID) {
				left = true
				p.move(n, d, p.desired(d), r)
			}
		}
		if !left && n.Drain == fsm.NodeDraining && !p.works(n.ID) {
			p.emit(fsm.NodeStatus{ID: n.ID, State: fsm.NodeDrained, Reason: "it serves nothing any more"})
		}
	}
}

// planEngines retires from nodes that were started without Docker what they cannot run any more, once others serve it. What
// has volumes there stays and waits for the engine.
func (p *planner) planEngines(r *removals) {
	for _, d := range p.examined() {
		if !d.IsImage() || p.displaced(d.Project) {
			continue
		}
		for _, i := range d.Instances {
			n := p.node(i.Node)
			if n == nil || n.Engine != fsm.EngineEmbedded || !p.ready(n.ID) || bound(d, n) || p.mending(n.ID, d.ID) || !p.servedBeside(d, n.ID) {
				continue
			}
			r.add(n.ID, fsm.RepairOrder{Repair: fsm.RepairCleanup, Node: n.ID, Project: d.Project, Deployment: d.ID,
				Reason: "the node was started without Docker"})
		}
	}
}

// Elsewhere says where what a node serves would go if it were drained, as the leader would decide it now: for each live
// deployment the nodes that are to take it up, sorted, with those that are about to. None take up what enough
// others serve, or nobody else can. Nodes that are not in hosts count as having room, and an engine that answers.
func Elsewhere(s *fsm.State, node string, hosts map[string]Host) map[string][]string {
	p := &planner{s: s, settings: s.Settings(), o: Observation{Known: Known{Hosts: hosts}}}
	for n := range s.Nodes() {
		if n.ID == node && n.Drain == "" {
			c := *n
			c.Drain, n = fsm.NodeDraining, &c
		}
		p.nodes = append(p.nodes, n)
	}
	out := map[string][]string{}
	for _, d := range slices.Concat(p.actives(), p.ownHostOnly()) {
		if d.Serves(node) {
			p.replenish(d)
			out[d.ID] = p.taking(d)
		}
	}
	return out
}

// taking gives the nodes that are about to serve the deployment, or are ordered to in this plan, sorted.
func (p *planner) taking(d *fsm.Deployment) []string {
	nodes := p.placing(d)
	for _, b := range p.out {
		if o, ok := b.(fsm.RepairOrder); ok && o.Deployment == d.ID {
			nodes = append(nodes, o.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// works reports whether the node has an order for what serves, or gets one with this plan, or takes part in a deployment.
func (p *planner) works(node string) bool {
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
	return false
}

// keeps reports whether what the node serves of the deployment counts as a replica of it.
func (p *planner) keeps(d *fsm.Deployment, n *fsm.Node) bool {
	return n != nil && (p.counts(n) && fits(d, n) || bound(d, n))
}

// replicas counts the instances of a deployment that count.
func (p *planner) replicas(d *fsm.Deployment) int {
	have := 0
	for _, i := range d.Instances {
		if p.keeps(d, p.node(i.Node)) {
			have++
		}
	}
	return have
}

// move puts a deployment away on a node that is drained once as many others as can serve it do. One that has volumes there stays.
func (p *planner) move(n *fsm.Node, d *fsm.Deployment, want int, r *removals) {
	if bound(d, n) || p.displaced(d.Project) || p.mending(n.ID, d.ID) || !p.servedBeside(d, n.ID) {
		return
	}
	if p.replicas(d) >= want || len(p.placing(d)) == 0 && len(p.free(d)) == 0 {
		p.retire(d, n.ID, "the node is drained", r)
	}
}

// servedBeside reports whether another node that takes work serves the deployment. One that has not said what it has since it
// came back may have nothing running, and one that mends it has not.
func (p *planner) servedBeside(d *fsm.Deployment, node string) bool {
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
		n, was := p.node(i.Node), p.s.Node(i.Node)
		asked := was != nil && was.State == fsm.NodeReady && p.o.Whole[i.Node] != nil
		return i.Node != node && n != nil && n.TakesWork() && asked && !p.mending(i.Node, d.ID)
	})
}

// retire ends that a node serves a deployment. An image stays there; a site is removed, at the pace that the brake allows.
func (p *planner) retire(d *fsm.Deployment, node, reason string, r *removals) {
	order := fsm.RepairOrder{Repair: fsm.RepairRetire, Node: node, Project: d.Project, Deployment: d.ID, Reason: reason}
	if d.IsImage() {
		p.emit(order)
		return
	}
	order.Repair = fsm.RepairCleanup
	r.add(node, order)
}

// planBalance retires surplus replicas, as when a node is back after others took over for it. It goes by what nodes report of
// the other replicas: a node that has just come back may have nothing running.
func (p *planner) planBalance(r *removals) {
	if len(p.o.Inventories) == 0 {
		return
	}
	for _, d := range p.examined() {
		want := p.desired(d)
		if d.Status != fsm.StatusActive || len(d.Instances) <= want || d.Artifact == nil || p.displaced(d.Project) {
			continue
		}
		if surplus := p.replicas(d) - want; surplus > 0 {
			p.trim(d, surplus, r)
		}
	}
}

// trim puts surplus replicas away: of a node that serves much more than another one of them, else those that were placed
// last. With volumes it is always those: the others have the older data.
func (p *planner) trim(d *fsm.Deployment, surplus int, r *removals) {
	if len(p.placing(d)) > 0 || len(p.running()[d.Project]) > 0 {
		return
	}
	var all []fsm.Instance
	for _, i := range d.Instances {
		n := p.node(i.Node)
		if !p.keeps(d, n) {
			continue
		}
		if !n.TakesWork() || !p.o.Whole[n.ID][d.ID] || p.mending(n.ID, d.ID) {
			return
		}
		all = append(all, i)
	}
	for range surplus {
		i := p.least(all, d.HasVolumes())
		p.serving()[all[i].Node]--
		p.retire(d, all[i].Node, "more nodes serve it than are to", r)
		all = slices.Delete(all, i, i+1)
	}
}

// least gives the place of the instance that is best done without.
func (p *planner) least(all []fsm.Instance, volumes bool) int {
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
	if !volumes && load[all[most].Node]-load[all[lowest].Node] > 1 {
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
