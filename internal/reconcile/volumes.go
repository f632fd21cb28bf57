package reconcile

import (
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
)

// engineProblem returns the lasting problem that keeps the node from running containers, and the health of its
// containers. The problem is "" if there is none.
func (p *planner) engineProblem(n *fsm.Node) (string, fsm.HealthStatus) {
	switch {
	case n.State == fsm.NodeLost:
		return "is lost", fsm.HealthUnhealthy
	case n.Engine == fsm.EngineEmbedded:
		return "was started without Docker", fsm.HealthUnhealthy
	case p.o.Hosts[n.ID].EngineDownFor(p.settings.NodeLost.Std()):
		return "its Docker engine is not responding", fsm.HealthUnknown // the containers may still be running
	}
	return "", ""
}

// recoveryHint returns the hint for a deployment whose data is on an unavailable node.
func (p *planner) recoveryHint(d *fsm.Deployment, node string) string {
	if d.HasUnmanagedData() && !d.HasVolumes() {
		return "restart the node. If another node has the data, power this one off instead and run: kontiki node remove " + node
	}
	project := p.s.Project(d.Project)
	for _, r := range project.Volumes {
		if r.Node != node || !slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == r.Name }) {
			continue
		}
		if restore := p.s.RestoreCopyCommand(project, r); restore != "" {
			return "restart the node, or restore the database's other copy from the trash: " + restore
		}
	}
	if live := p.s.ActiveFor(d); live != nil && live.Replicated() {
		return "restart the node, or deploy again once a standby has been promoted: kontiki db members " + d.Project + " " + d.Service
	} else if live != nil && live.HasVolumes() && len(p.s.VolumeNodes(live)) > 1 { // replicas do not fail over
		return "restart the node. To continue without it, power it off, run kontiki node remove " + node + ", and export a snapshot of its replica if you need that data"
	} else if !d.Live() && len(p.s.PlanFailover(project, node, "", 0).Volumes) == 0 { // neither do unused volumes
		return "restart the node. If it is permanently lost, run kontiki peers remove " + node + ", and restore a snapshot: kontiki volume snapshots " + d.Project
	}
	return "restart the node. To recover its services from snapshots instead, power it off and run: kontiki node failover " + node
}

// volumesUnavailable returns a failure if the deployment's existing volumes are unavailable, and nil if they are available or may
// be soon.
func (p *planner) volumesUnavailable(d *fsm.Deployment) *fsm.Failure {
	var first *fsm.Failure
	nodes, what := p.s.VolumeNodes(d), "the project's volumes"
	if len(nodes) == 0 {
		nodes, what = p.s.UnmanagedDataNodes(d), "the service's host path or driver volume"
	}
	for _, id := range nodes {
		n, hint := p.node(id), p.recoveryHint(d, id)
		words, _ := p.engineProblem(n)
		if words == "" && n.Drain != "" && !p.scheduler().ReturnsTo(d, id) {
			words, hint = "is drained", "resume scheduling on the node: kontiki node undrain "+id
		}
		if words == "" {
			return nil
		}
		if first == nil {
			first = &fsm.Failure{Phase: d.Phase, Node: id, Code: errs.NodeLost, Message: fmt.Sprintf("node %s stores %s, but %s", id, what, words), Hint: hint}
		}
	}
	return first
}
