package monitor

import (
	"fmt"
	"slices"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// fenceAlerts reports that the old and the recovered cluster are both running after a recovery. Both clusters raise an
// alert.
func (o View) fenceAlerts() (out []api.Alert) {
	if f := o.Group.Fence; f != nil {
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: api.AlertFenced, Message: f.Message(), Hint: f.Hint()})
	}
	if o.Leader == nil {
		return out
	}
	for _, n := range o.Leader.Former {
		if !n.State.Running() {
			continue
		}
		status := "is read-only (fenced), but still runs its containers and serves outdated deployments"
		if n.State == api.FormerUnfenced {
			status = "could not be made read-only (fenced), so it may act as a second cluster (split brain): " + n.Reason
		}
		out = append(out, api.Alert{Severity: api.SeverityCritical, Kind: api.AlertFormerNode, Object: n.ID,
			Message: fmt.Sprintf("node %s was removed by kontiki recover, but is still running at %s and %s", n.ID, n.Address, status),
			Hint: "remove the node from DNS and load balancers, and save any data that you need. Then stop it. Its containers keep running and writing " +
				"until you run `kontiki node cleanup` on its machine, which can then rejoin with a new ID. " +
				"Alternatively, leave it running and dismiss this alert: kontiki fence forget " + n.ID})
	}
	return out
}

// recordDelay is how long a new leader may take to receive the list of former nodes from another member.
const recordDelay = time.Minute

// fromFormer requires that this leader has checked the status of the alert's node, which kontiki recover removed from
// the cluster.
func fromFormer(o View, a *fsm.Alert, led time.Duration) bool {
	i := slices.IndexFunc(o.Leader.Former, func(n api.FormerNode) bool { return n.ID == a.Object })
	if i < 0 {
		return led >= recordDelay
	}
	return o.Leader.Former[i].State != api.FormerUnknown
}

// fromFence requires that this leader has had time to learn from another member whether the cluster is fenced; see
// api.Fence.
func fromFence(_ View, _ *fsm.Alert, led time.Duration) bool { return led >= 10*time.Second }
