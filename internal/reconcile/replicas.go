package reconcile

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// members counts the nodes that are not leaving.
func (p *planner) members() int {
	n := 0
	for _, node := range p.nodes {
		if node.State != fsm.NodeLeaving {
			n++
		}
	}
	return n
}

// membersFor counts the nodes that are eligible for the deployment: nodes that can run it and are neither leaving nor
// drained, plus nodes that have its volumes.
func (p *planner) membersFor(d *fsm.Deployment) int {
	n := 0
	for _, node := range p.nodes {
		if node.State != fsm.NodeLeaving && node.Drain == "" && placement.Fits(d, node) || p.stays(d, node) {
			n++
		}
	}
	return n
}

// planPlacement starts replicas for active deployments that have too few, and for previews that have none. A replica
// counts as gone if its node is lost, leaving or draining, or its engine has been down for the node-lost timeout. The
// replica still counts if its node is only away (temporarily unreachable) or holds the deployment's volumes. For a
// deployment that has no reachable replica, see failOver.
func (p *planner) planPlacement() {
	for _, d := range p.placed() {
		p.placeMissingReplicas(d)
	}
	if p.o.Scope != nil {
		return
	}
	for d := range p.s.DeploymentsIn(fsm.StatusPreview) {
		p.placeMissingReplicas(d)
	}
}

// desired returns the desired number of replicas of a live deployment. A preview or on-demand deployment needs only one
// replica.
func (p *planner) desired(d *fsm.Deployment) int {
	if d.Status != fsm.StatusActive {
		return 1
	}
	if g := p.s.GroupOf(d); g != nil {
		return len(g.Members)
	}
	return placement.DesiredReplicas(d, p.membersFor(d))
}

// placeMissingReplicas places the deployment's missing replicas.
func (p *planner) placeMissingReplicas(d *fsm.Deployment) {
	if d.Artifact == nil || p.displaced(d) {
		return
	}
	if g := p.s.GroupOf(d); g != nil {
		p.placeMembers(d, g)
		return
	}
	if d.Replicated() && len(d.Instances) == 1 && !p.repairing(d.Instances[0].Node, d.ID) && p.ready(d.Instances[0].Node) {
		p.start(d, d.Instances[0].Node, "the database's replication has to be set up again")
	}
	if lacking := p.desired(d) - p.replicas(d); lacking > 0 {
		p.place(d, lacking-len(p.placing(d)))
	}
	p.failOver(d)
	p.planStandby(d)
}

// placing returns the nodes that are starting a replica of the deployment and are likely to succeed. Users are waiting
// for an on-demand deployment, so for such a deployment it excludes nodes that cannot accept new work.
func (p *planner) placing(d *fsm.Deployment) (nodes []string) {
	for _, n := range p.nodes {
		if d.Serves(n.ID) || !p.counts(n) || d.OnDemand() && !p.scheduler().Schedulable(n) {
			continue
		}
		if p.repairExpected(n.ID, fsm.RepairPlace, d.ID, "") {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// eligible returns the nodes that could run another replica. A node with a pending cleanup of the deployment is
// excluded, because the two repairs would undo each other. While a node has the deployment's volumes and no
// replica, no other node is eligible: its replica would start empty, and the one with the data would be surplus.
func (p *planner) eligible(d *fsm.Deployment) []*fsm.Node {
	waiting := slices.DeleteFunc(p.s.VolumeNodes(d), d.Serves)
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *fsm.Node) bool {
		return !p.scheduler().Eligible(d, n) || d.Serves(n.ID) || p.repairing(n.ID, d.ID) || len(waiting) > 0 && !slices.Contains(waiting, n.ID) ||
			p.s.CheckVolumePlacement(d, n.ID) != nil
	})
}

// free returns the eligible nodes that have room for the replica, best first. The standby is preferred during an outage.
func (p *planner) free(d *fsm.Deployment) []string {
	preferred := slices.Clip(p.s.RecordedNodes(d))
	if !p.reachable(d) || d.HasVolumes() {
		preferred = append(preferred, d.Standby)
	}
	return placement.IDs(p.scheduler().Order(d, p.eligible(d), preferred))
}

// place orders up to n more nodes to serve the deployment.
func (p *planner) place(d *fsm.Deployment, n int) {
	if n <= 0 {
		return
	}
	free, reason := p.free(d), "the live deployment needs a replica on this node"
	switch {
	case d.OnDemand() && len(d.Instances) == 0:
		reason = "started on demand by a request to the deployment's URL"
	case d.OwnHostOnly():
		reason = "the deployment's nodes are lost or drained"
	}
	for _, node := range free[:min(n, len(free))] {
		p.start(d, node, reason)
	}
}

// start orders a node to serve a live deployment.
func (p *planner) start(d *fsm.Deployment, node, reason string) {
	p.scheduler().Reserve(d, node)
	p.emit(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: node, Project: d.Project, Deployment: d.ID, Reason: reason})
}
