package reconcile

import (
	"slices"
	"time"

	"kontiki/fsm"
)

// leaveTime is how long a node stays at least that is being removed. The others relay nothing for it once it is out, so its users
// have to be elsewhere by then: that is time for a load balancer to find it not ready three times in a row, asking every two seconds.
const leaveTime = 7 * time.Second

// planLeaving ends the removals of nodes that the cluster can do without.
func (p *planner) planLeaving() {
	for _, n := range p.nodes {
		if n.State == fsm.NodeLeaving && p.dispensable(n) {
			p.emit(fsm.NodeLeft{ID: n.ID})
		}
	}
}

// dispensable reports whether nothing is served and held by the leaving node alone, its users are gone, and it votes no
// more: a group of two that loses a voter before that is done has no majority for doing it. One that is out of contact
// serves nobody, and where no other node is ready there is nowhere to place anything: waiting would help nobody.
func (p *planner) dispensable(n *fsm.Node) bool {
	if silent, known := p.o.Silent[n.ID]; known && silent >= p.settings.NodeAway.Std() {
		return true
	}
	if slices.Contains(p.o.Voters, n.ID) || p.o.Leaving[n.ID] < leaveTime {
		return false
	}
	ready := 0
	for _, other := range p.nodes {
		if other.TakesWork() {
			ready++
		}
	}
	if ready == 0 {
		return true
	}
	for d := range p.s.DeploymentsIn(fsm.StatusActive) {
		if d.Serves(n.ID) && !p.serves(d) && p.placeable(d) {
			return false
		}
	}
	return !p.holdsAlone(n)
}

// placeable reports whether a ready node could take the deployment up.
func (p *planner) placeable(d *fsm.Deployment) bool {
	for _, n := range p.nodes {
		if p.takes(n) && fits(d, n) && p.s.CheckVolumePlacement(d, n.ID) == nil {
			return true
		}
	}
	return false
}

// serves reports whether a node that takes work, and has no engine that fails, serves the deployment.
func (p *planner) serves(d *fsm.Deployment) bool {
	for _, i := range d.Instances {
		if n := p.node(i.Node); n != nil && n.TakesWork() && p.o.Hosts[n.ID].Engine == "" {
			return true
		}
	}
	return false
}

// holdsAlone reports whether the node has the only copy of a blob that is needed.
func (p *planner) holdsAlone(n *fsm.Node) bool {
	needed := p.needed()
	for b := range p.s.Blobs() {
		if !needed[b.Digest] {
			continue
		}
		holds, others := false, false
		for _, holder := range b.Nodes {
			holds = holds || holder == n.ID
			others = others || stays(p.node(holder))
		}
		if holds && !others {
			return true
		}
	}
	return false
}
