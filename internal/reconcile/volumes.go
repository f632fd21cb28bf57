package reconcile

import (
	"fmt"

	"kontiki/errs"
	"kontiki/fsm"
)

// bound reports whether the deployment serves on the node with volumes. They stay there, so it does too for as long as the node is
// a member, lost or drained as that may be: anywhere else it would begin with empty ones.
func bound(d *fsm.Deployment, n *fsm.Node) bool {
	return d.HasVolumes() && d.Serves(n.ID) && n.State != fsm.NodeLeaving
}

// trouble says what keeps the node from running containers for longer than a moment, and how those are that it has; "" for nothing.
func (p *planner) trouble(n *fsm.Node) (string, fsm.HealthStatus) {
	switch {
	case n.State == fsm.NodeLost:
		return "is lost", fsm.HealthUnhealthy
	case n.Engine == fsm.EngineEmbedded:
		return "was started without Docker", fsm.HealthUnhealthy
	case p.o.Hosts[n.ID].dead(p.settings.NodeLost.Std()):
		return "has an engine that does not answer", fsm.HealthUnknown // they may run on
	}
	return "", ""
}

// waysOut is what can be done about that for what has volumes there.
func waysOut(node string) string {
	return "bring it back, or remove it and restore its volumes on another node: kontiki peers remove " + node
}

// bereft says why a deployment cannot have the volumes that it is to go on with, nil when it can, or may soon.
func (p *planner) bereft(d *fsm.Deployment) *fsm.Failure {
	var first *fsm.Failure
	for _, id := range p.s.VolumeNodes(d) {
		n, hint := p.node(id), waysOut(id)
		words, _ := p.trouble(n)
		if words == "" && n.Drain != "" {
			words, hint = "is drained", "give it work again: kontiki node undrain "+id
		}
		if words == "" {
			return nil
		}
		if first == nil {
			first = &fsm.Failure{Phase: d.Phase, Node: id, Code: errs.NodeLost, Message: fmt.Sprintf("node %s has its volumes and %s", id, words), Hint: hint}
		}
	}
	return first
}
