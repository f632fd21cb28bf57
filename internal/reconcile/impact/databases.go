package impact

import (
	"slices"

	"kontiki/api"
	"kontiki/fsm"
)

// database sets the outcome for a replicated database that has a member on the node. The simulation cannot predict it, because the
// members' reports decide a failover.
func (p *prediction) database(out *api.ServiceImpact, d *fsm.Deployment, g *fsm.DatabaseGroup) {
	running := slices.DeleteFunc(p.reachable(d), func(node string) bool {
		i := slices.IndexFunc(d.Instances, func(i fsm.Instance) bool { return i.Node == node })
		return !d.Instances[i].Status.Serving() // a standby that cannot stream is starting
	})
	standbys := slices.DeleteFunc(p.State.StandbyNodes(g.Project, g.Volume), func(node string) bool { return !slices.Contains(running, node) })
	out.Outcome = api.OutcomeDown
	switch primary, complete := g.PrimaryNode(), len(standbys) == fsm.DatabaseGroupSize-1; {
	case primary == p.node && g.Eligible() == 1:
		out.Reason = "writes stop until " + p.node + " returns, because no standby has caught up"
	case primary == p.node && !complete:
		out.Reason = "writes stop until a member returns, because a failover requires both standbys"
	case primary == p.node && !p.quorum.Holds:
		out.Reason = "writes stop, because a failover requires the cluster's quorum"
	case primary == p.node:
		out.Outcome, out.Remaining = api.OutcomePromotion, standbys
		out.Reason = "a standby becomes the primary with every acknowledged commit; clients must reconnect"
	case !slices.Contains(running, primary):
		out.Reason = "writes stop until a member returns, because the primary on " + primary + " is down too"
	case g.Synchronous && len(standbys) == 0:
		out.Reason = "writes stop until a standby returns, because each commit waits for one"
	default:
		out.Outcome, out.Remaining = api.OutcomeDegraded, slices.Sorted(slices.Values(append(standbys, primary)))
		out.Reason = "writes continue on the primary on " + primary
	}
}
