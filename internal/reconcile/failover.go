package reconcile

import (
	"slices"

	"kontiki/fsm"
)

// failOver starts one replacement for a stateless deployment that has no reachable replica. The unreachable replicas
// stay assigned. If one returns, planBalance retires the surplus once all replicas are found healthy, so a partition
// never removes the only replica that serves.
func (p *planner) failOver(d *fsm.Deployment) {
	if p.reachable(d) || !p.s.FailsOver(d) || slices.ContainsFunc(p.s.Siblings(d), p.reachable) || slices.ContainsFunc(p.startingOn(d), p.ready) {
		return
	}
	if free := p.free(d); len(free) > 0 {
		p.emit(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: free[0], Project: d.Project, Deployment: d.ID, Reason: "no replica is reachable"})
	}
}

// reachable reports whether one of the deployment's instances is on a node that the leader can reach.
func (p *planner) reachable(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
		n := p.node(i.Node)
		return n != nil && n.State != fsm.NodeAway && n.State != fsm.NodeLost
	})
}
