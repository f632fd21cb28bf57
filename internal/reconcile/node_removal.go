package reconcile

import (
	"slices"
	"time"

	"kontiki/fsm"
)

// leaveTime is the minimum time that a node stays in the cluster after its removal begins. Once the node has left,
// other nodes no longer accept the requests that it relays, so its traffic must have moved by then. The value gives a
// load balancer time for three failed readiness checks, two seconds apart.
const leaveTime = 7 * time.Second

// planLeaving completes the removal of leaving nodes that are no longer needed.
func (p *planner) planLeaving() {
	for _, n := range p.nodes {
		if n.State == fsm.NodeLeaving && p.canLeave(n) {
			p.emit(fsm.NodeLeft{ID: n.ID})
		}
	}
}

// canLeave reports whether a leaving node can be removed. The node must not have the only replica of a deployment or the only
// copy of a blob, snapshot or WAL file, no database or running job may need it, its traffic must have moved, and it must no longer be a voter.
// (A cluster of two would otherwise lose the quorum that it needs to demote the node.) An unreachable node can be removed at
// once or, if a database needs it or only it has such a copy, after node_lost. If no other node is ready, a reachable node's
// replicas and copies do not delay the removal.
func (p *planner) canLeave(n *fsm.Node) bool {
	if silent, known := p.o.Silent[n.ID]; known && silent >= p.settings.NodeAway.Std() {
		return silent >= p.settings.NodeLost.Std() || !p.databaseNeeds(n.ID) && !p.holdsOnlyData(n) // it may only be restarting
	}
	if slices.Contains(p.o.Voters, n.ID) || p.o.Leaving[n.ID] < leaveTime || p.databaseNeeds(n.ID) {
		return false
	}
	for j := range p.s.JobsOn(n.ID) {
		if r := j.Unfinished(); r != nil && r.Status == fsm.JobRunning && r.Node == n.ID && !r.Cancelling { // with a broken engine, a cancelled run never ends
			return false
		}
	}
	if !slices.ContainsFunc(p.nodes, func(other *fsm.Node) bool { return p.ready(other.ID) }) {
		return true
	}
	for d := range p.s.DeploymentsIn(fsm.StatusActive) {
		if d.Serves(n.ID) && !p.serves(d) && p.placeable(d) {
			return false
		}
	}
	return !p.awaitsBlobCopies(n) && !p.holdsOnlyData(n)
}

// placeable reports whether any ready node could run the deployment.
func (p *planner) placeable(d *fsm.Deployment) bool {
	return slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool {
		return p.scheduler().Eligible(d, n) && p.s.CheckVolumePlacement(d, n.ID) == nil
	})
}

// serves reports whether a schedulable node with a working engine serves the deployment.
func (p *planner) serves(d *fsm.Deployment) bool {
	for _, i := range d.Instances {
		if n := p.node(i.Node); n != nil && n.TakesWork() && p.o.Hosts[n.ID].Engine == "" {
			return true
		}
	}
	return false
}

// awaitsBlobCopies reports whether the node has a needed blob that no ready node has, or that is still being copied.
func (p *planner) awaitsBlobCopies(n *fsm.Node) bool {
	needed := p.needed()
	for b := range p.s.Blobs() {
		if !needed[b.Digest] || !slices.Contains(b.Nodes, n.ID) {
			continue
		}
		fetching := func(other *fsm.Node) bool {
			return other.State == fsm.NodeReady && !slices.Contains(b.Nodes, other.ID) && p.repairExpected(other.ID, fsm.RepairFetchBlob, "", b.Digest)
		}
		if !slices.ContainsFunc(b.Nodes, p.ready) || slices.ContainsFunc(p.nodes, fetching) {
			return true
		}
	}
	return false
}

// holdsOnlyData reports whether the node has a needed blob, a snapshot or WAL that is neither in S3 nor on a ready node.
func (p *planner) holdsOnlyData(n *fsm.Node) bool {
	for b := range p.s.Blobs() {
		if slices.Contains(b.Nodes, n.ID) && !slices.ContainsFunc(b.Nodes, p.ready) && p.needed()[b.Digest] {
			return true
		}
	}
	for project := range p.s.Projects("") {
		if project.ArchiveProblem(n.ID).Unsent {
			return true
		}
	}
	return slices.ContainsFunc(p.s.VolumeSnapshots(""), func(v *fsm.VolumeSnapshot) bool {
		return !p.s.SafeInS3(v) && slices.Contains(v.Copies, n.ID) && !slices.ContainsFunc(v.Copies, p.ready)
	})
}
