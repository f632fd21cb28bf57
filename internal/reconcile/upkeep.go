package reconcile

import (
	"slices"

	"kontiki/fsm"
)

// stays reports whether what the node has counts: not when it is lost or leaving, but when it is merely away.
func stays(n *fsm.Node) bool {
	return n != nil && n.State != fsm.NodeLost && n.State != fsm.NodeLeaving
}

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

// membersFor counts those of them that can run the deployment, and are not drained, or have its volumes.
func (p *planner) membersFor(d *fsm.Deployment) int {
	n := 0
	for _, node := range p.nodes {
		if node.State != fsm.NodeLeaving && node.Drain == "" && fits(d, node) || bound(d, node) {
			n++
		}
	}
	return n
}

// planPlacement orders nodes to take up active deployments that should run on more nodes than do, and previews that no
// node serves. The replicas of a lost, leaving or draining node count as gone, and those of one whose engine has failed for as
// long; those of one that is merely away do not, nor those that have volumes there.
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

// desired is how many replicas a deployment that serves is to have; one of what is not active is enough.
func (p *planner) desired(d *fsm.Deployment) int {
	if d.Status != fsm.StatusActive {
		return 1
	}
	return wants(d, p.membersFor(d))
}

// replenish has as many further nodes take a deployment up as it lacks replicas.
func (p *planner) replenish(d *fsm.Deployment) {
	if d.Artifact == nil || p.displaced(d.Project) {
		return
	}
	if lacking := p.desired(d) - p.replicas(d); lacking > 0 {
		p.place(d, lacking-len(p.placing(d)))
	}
}

// placing gives the nodes that are about to serve the deployment: they have an open order to, and can. Users wait for a release
// on demand, so for that a node that would not be given new work does not count.
func (p *planner) placing(d *fsm.Deployment) (nodes []string) {
	for _, n := range p.nodes {
		if d.Serves(n.ID) || !p.counts(n) || d.OnDemand() && !p.takes(n) {
			continue
		}
		if p.coming(n.ID, fsm.RepairPlace, d.ID, "") {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// free gives the nodes that could take the deployment up, best first. One that still has to remove what it made of it
// before is none until it has: the two orders would undo each other. The first replica goes where its volumes are.
func (p *planner) free(d *fsm.Deployment) []string {
	free := slices.DeleteFunc(slices.Clone(p.nodes), func(n *fsm.Node) bool {
		return !p.takes(n) || !fits(d, n) || d.Serves(n.ID) || p.mending(n.ID, d.ID) || len(d.Instances) == 0 && p.s.Parted(d, n.ID) ||
			p.s.CheckVolumePlacement(d, n.ID) != nil
	})
	Rank(free, In(p.s.RecordedNodes(d)), turnOf(d.Project))
	return idsOf(free)
}

// place orders up to n further nodes to serve the deployment.
func (p *planner) place(d *fsm.Deployment, n int) {
	if n <= 0 {
		return
	}
	free, reason := p.free(d), "the active deployment is to run here and does not"
	switch {
	case d.OnDemand() && len(d.Instances) == 0:
		reason = "its own host is asked for"
	case d.OwnHostOnly():
		reason = "its nodes are lost or drained"
	}
	for _, node := range free[:min(n, len(free))] {
		p.emit(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: node, Project: d.Project, Deployment: d.ID, Reason: reason})
	}
}

// planBlobs drops blobs that nothing needs and copies those that too few nodes hold.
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
			order := fsm.RepairOrder{Repair: fsm.RepairDropBlob, Node: n, Digest: b.Digest, Reason: "nothing refers to it"}
			if remembered == nil {
				remembered = p.s.Remembered()
			}
			if remembered[b.Digest] {
				r.add(n, order)
			} else {
				r.addStrange(n, order)
			}
		}
	}
}

// copies orders further nodes to hold a blob until a majority of the nodes does, not counting lost and leaving ones.
func (p *planner) copies(b *fsm.Blob) {
	have := 0
	for _, n := range b.Nodes {
		if stays(p.node(n)) {
			have++
		}
	}
	want := fsm.Majority(p.members())
	if have >= want {
		return
	}
	holds := func(n string) bool { return slices.Contains(b.Nodes, n) }
	for _, n := range p.nodes {
		if n.State == fsm.NodeReady && !holds(n.ID) && p.coming(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			have++ // it is on its way there
		}
	}
	for _, n := range p.nodes {
		if have >= want {
			return
		}
		if holds(n.ID) || n.State != fsm.NodeReady || p.o.Hosts[n.ID].full() || p.open(n.ID, fsm.RepairFetchBlob, "", b.Digest) {
			continue
		}
		have++
		p.emit(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Node: n.ID, Digest: b.Digest, Reason: "too few nodes hold it"})
	}
}
