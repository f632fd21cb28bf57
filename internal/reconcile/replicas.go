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

// membersFor counts the nodes that are eligible for the deployment: those that can run it and are not leaving or
// drained, and those that have its volumes.
func (p *planner) membersFor(d *fsm.Deployment) int {
	n := 0
	for _, node := range p.nodes {
		if node.State != fsm.NodeLeaving && node.Drain == "" && placement.Fits(d, node) || placement.Pinned(d, node) {
			n++
		}
	}
	return n
}

// planPlacement starts replicas for active deployments that have too few, and for previews that have none. A replica
// counts as gone if its node is lost, leaving or draining, or its engine has been down for the node-lost timeout. It
// still counts if the node is only away or has its volumes.
func (p *planner) planPlacement() {
	for _, d := range p.placed() {
		p.replenish(d)
	}
	if p.o.Scope != nil {
		return
	}
	for d := range p.s.DeploymentsIn(fsm.StatusPreview) {
		p.replenish(d)
	}
}

// desired returns the desired number of replicas of a live deployment. One that is not active needs only one.
func (p *planner) desired(d *fsm.Deployment) int {
	if d.Status != fsm.StatusActive {
		return 1
	}
	return placement.DesiredReplicas(d, p.membersFor(d))
}

// replenish places the deployment's missing replicas.
func (p *planner) replenish(d *fsm.Deployment) {
	if d.Artifact == nil || p.displaced(d) {
		return
	}
	if lacking := p.desired(d) - p.replicas(d); lacking > 0 {
		p.place(d, lacking-len(p.placing(d)))
	}
}

// placing returns the nodes that are starting a replica of the deployment and are likely to succeed. Users are waiting
// for an on-demand deployment, so for those a node that cannot accept new work does not count.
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

// free returns the nodes that could run another replica, best first. A node with a pending cleanup of the deployment is
// excluded, because the two repairs would undo each other. The first replica goes to the node with its volumes.
func (p *planner) free(d *fsm.Deployment) []string {
	free := slices.DeleteFunc(slices.Clone(p.nodes), func(n *fsm.Node) bool {
		return !p.scheduler().Eligible(d, n) || d.Serves(n.ID) || p.repairing(n.ID, d.ID) || len(d.Instances) == 0 && p.s.Parted(d, n.ID) ||
			p.s.CheckVolumePlacement(d, n.ID) != nil
	})
	return placement.IDs(p.scheduler().Order(d, free, p.s.RecordedNodes(d)))
}

// place orders up to n more nodes to serve the deployment.
func (p *planner) place(d *fsm.Deployment, n int) {
	if n <= 0 {
		return
	}
	free, reason := p.free(d), "the live deployment needs a replica on this node"
	switch {
	case d.OnDemand() && len(d.Instances) == 0:
		reason = "started on demand by a request to its URL"
	case d.OwnHostOnly():
		reason = "its nodes are lost or drained"
	}
	for _, node := range free[:min(n, len(free))] {
		p.emit(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: node, Project: d.Project, Deployment: d.ID, Reason: reason})
	}
}

// planBlobs drops unneeded blobs and copies those that too few nodes hold.
func (p *planner) planBlobs(r *removals) {
	needed, remembered := p.needed(), map[string]bool(nil)
	for b := range p.s.Blobs() {
		if needed[b.Digest] {
			p.copies(b)
			continue
		}
		for _, n := range b.Nodes {
			if !p.ready(n) || p.open(n, fsm.RepairDropBlob, "", b.Digest) {
				continue
			}
			order := fsm.RepairOrder{Repair: fsm.RepairDropBlob, Node: n, Digest: b.Digest, Reason: "no deployment uses it"}
			if remembered == nil {
				remembered = p.s.Remembered()
			}
			if remembered[b.Digest] {
				r.add(n, order)
			} else {
				r.addUnexplained(n, order)
			}
		}
	}
}

// copies orders more nodes to fetch a blob until a majority holds it, not counting lost and leaving nodes.
func (p *planner) copies(b *fsm.Blob) {
	have := 0
	for _, n := range b.Nodes {
		if placement.Retained(p.node(n)) {
			have++
		}
	}
	want := fsm.Majority(p.members())
	if have >= want {
		return
	}
	holds := func(n string) bool { return slices.Contains(b.Nodes, n) }
	for _, n := range p.nodes {
		if n.State == fsm.NodeReady && !holds(n.ID) && p.repairExpected(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			have++ // the node is already fetching it
		}
	}
	for _, n := range p.nodes {
		if have >= want {
			return
		}
		if holds(n.ID) || n.State != fsm.NodeReady || p.o.Hosts[n.ID].Full() || p.open(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			continue
		}
		have++
		p.emit(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Node: n.ID, Digest: b.Digest, Reason: "too few nodes have a copy"})
	}
}
