package reconcile

import (
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// failOver starts one replacement for a stateless deployment that has no reachable replica. The unreachable replicas
// stay assigned. If one of them becomes reachable again, planBalance retires the surplus replica once all replicas are
// reported healthy, so a partition never removes the only replica that serves.
func (p *planner) failOver(d *fsm.Deployment) {
	if p.reachable(d) || !p.s.FailsOver(d) || slices.ContainsFunc(p.s.Siblings(d), p.reachable) || slices.ContainsFunc(p.startingOn(d), p.ready) {
		return
	}
	if free := p.free(d); len(free) > 0 {
		p.start(d, free[0], fsm.ReasonFailover)
	}
}

// reachable reports whether one of the deployment's instances is on a node that the leader can reach.
func (p *planner) reachable(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
		n := p.node(i.Node)
		return n != nil && !n.State.Unreachable()
	})
}

// standbyAfter is how long a deployment must be live before its image is copied, so that a quick succession of
// deployments causes no copies.
const standbyAfter = time.Minute

// planStandby applies to a deployment that runs on only one node and fails over automatically. It copies the deployment's
// image to the node that would take over, so that a failover does not wait for a download.
func (p *planner) planStandby(d *fsm.Deployment) {
	if !d.IsImage() || len(d.Instances) != 1 || p.o.Now-d.EndedAt() < fsm.Time(standbyAfter.Milliseconds()) || !p.reachable(d) {
		return
	}
	usable := func(n *fsm.Node) bool { return n != nil && p.counts(n) && placement.Fits(d, n) && !d.Serves(n.ID) }
	stateful := d.HasVolumes() && d.Status == fsm.StatusActive && p.s.FailoverPolicy(p.s.Project(d.Project)).Enabled()
	if usable(p.node(d.Standby)) || !stateful && !p.s.FailsOver(d) || len(p.running()[d.Project]) > 0 || len(p.startingOn(d)) > 0 {
		return
	}
	elsewhere := func(w *fsm.Deployment) bool { return !w.Serves(d.Instances[0].Node) }
	fetching := func(n *fsm.Node) bool { return usable(n) && p.open(n.ID, fsm.RepairFetchImage, d.ID, "") }
	if slices.ContainsFunc(p.s.Siblings(d), elsewhere) || slices.ContainsFunc(p.nodes, fetching) {
		return
	}
	if node := p.standbyFor(d, stateful); usable(p.node(node)) {
		p.emit(fsm.RepairOrder{Repair: fsm.RepairFetchImage, Node: node, Project: d.Project, Deployment: d.ID,
			Reason: "this node is a standby for the project's only replica"})
	}
}

// standbyFor returns the node that would take over from a deployment's only replica, or "".
func (p *planner) standbyFor(d *fsm.Deployment, stateful bool) string {
	if !stateful {
		return p.scheduler().Standby(d, p.eligible(d))
	}
	return p.scheduler().VolumeStandby(p.s.Project(d.Project), d.Instances[0].Node)
}
