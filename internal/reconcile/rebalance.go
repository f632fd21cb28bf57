package reconcile

import (
	"slices"

	"kontiki/fsm"
)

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

// trim retires surplus replicas. If one node has a much higher load than another, trim retires the replica on that node
// first. Otherwise it retires the newest replicas. If the deployment has volumes, it always retires the newest
// replicas, because the older replicas hold the original data.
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
		if !n.TakesWork() || !p.o.Complete[n.ID][d.ID] || p.repairing(n.ID, d.ID) {
			return
		}
		all = append(all, i)
	}
	for range surplus {
		i := p.bestToRetire(all, d.HasVolumes())
		p.serving()[all[i].Node]--
		p.retire(d, all[i].Node, "more replicas than desired", r)
		all = slices.Delete(all, i, i+1)
	}
}

// bestToRetire returns the index of the best instance to retire.
func (p *planner) bestToRetire(all []fsm.Instance, volumes bool) int {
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
