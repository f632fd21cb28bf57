package monitor

import (
	"fmt"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// failedOverFor is how long an automatic failover is reported.
const failedOverFor = fsm.Time(60 * 60_000)

// failoverAlerts returns alerts for automatic failovers that have happened, cannot happen, or could not if a node were lost.
func (o View) failoverAlerts() (out []api.Alert) {
	for p := range o.State.Projects("") {
		if f := p.Failover; f != nil && f.Automatic && f.Phase == fsm.FailoverComplete && o.now() < f.FinishedAt+failedOverFor {
			message, hint := f.Summary(p.Name)
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "failed_over", Object: p.Name, Project: p.Name, Message: message, Hint: hint})
		}
		if len(p.Volumes) == 0 || !o.State.FailoverPolicy(p).Enabled() {
			continue
		}
		if live := o.State.Workload(o.State.ActiveOf(p), ""); live != nil && !live.Stopped && live.HasVolumes() && len(o.State.VolumeNodes(live)) > 1 {
			out = append(out, api.Alert{Severity: api.SeverityWarning, Kind: "failover_unavailable", Object: p.Name, Project: p.Name,
				Message: fmt.Sprintf("project %s cannot fail over automatically: each of its replicas has its own volumes", p.Name), Hint: "run one replica, or set failover: off"})
			continue
		}
		raised := map[string]bool{} // one node's warning must not hide another's blocked failover
		for n := range o.State.Nodes() {
			if a, found := o.failoverProblem(p, n); found && !raised[a.Kind] {
				a.Object, a.Project, raised[a.Kind] = p.Name, p.Name, true
				out = append(out, a)
			}
		}
	}
	return out
}

// failoverProblem checks whether a project's services on one node fail over automatically.
func (o View) failoverProblem(p *fsm.Project, n *fsm.Node) (api.Alert, bool) {
	plan, lease, last := o.State.PlanFailover(p, n.ID, "", 0), o.State.Lease(n.ID), p.Failover
	if last.Active() && last.From == n.ID && o.now()-last.CreatedAt > longStop {
		return api.Alert{Severity: api.SeverityCritical, Kind: "failover_blocked",
			Message: fmt.Sprintf("the failover of project %s to node %s has not finished after %d minutes", p.Name, last.To, longStop/60_000),
			Hint:    fmt.Sprintf("a large volume can take that long. Otherwise, check the disks and the Docker engine of node %s", last.To)}, true
	}
	if len(plan.Services) == 0 || last.Active() {
		return api.Alert{}, false
	}
	expired := plan.Lease > 0 && plan.Wait(o.now()) == 0
	if expired || plan.Lease == 0 && n.State == fsm.NodeLost {
		why := plan.CheckAutomatic(lease.RenewedAt)
		if why == nil && last != nil && last.From == n.ID && last.Phase == fsm.FailoverFailed && last.FinishedAt > lease.RenewedAt {
			why = errs.New(errs.Conflict, "the failover to node %s failed: %s", last.To, last.Error).WithHint("if the node is powered off, run: kontiki node failover %s %s", n.ID, p.Name)
		}
		if why == nil {
			return api.Alert{}, false
		}
		return api.Alert{Severity: api.SeverityCritical, Kind: "failover_blocked", Hint: why.Hint,
			Message: fmt.Sprintf("project %s cannot fail over automatically from node %s: %s", p.Name, n.ID, why.Message)}, true
	}
	// The first snapshot and the first renewal on a node take some time.
	since := o.State.ActiveOf(p).EndedAt()
	if last != nil {
		since = max(since, last.FinishedAt)
	}
	if n.State != fsm.NodeReady || !since.Ahead(o.now()) && o.now() < since+fsm.Time(min(plan.MaxLoss.Std(), 10*time.Minute).Milliseconds()) {
		return api.Alert{}, false
	}
	why := o.State.CheckFailoverNodes()
	if why == nil {
		why = plan.CheckAutomatic(lease.RenewedAt)
	}
	hint := fmt.Sprintf("see kontiki volume snapshots %s, and the log of node %s", p.Name, n.ID)
	if why == nil && !o.hasSpaceFor(p, plan) {
		why, hint = errs.New(errs.DiskFull, "no node that could take over has enough free disk space for its volumes"), "free disk space on another node, or add a node"
	}
	if why == nil {
		return api.Alert{}, false
	}
	return api.Alert{Severity: api.SeverityWarning, Kind: "failover_unavailable", Hint: hint,
		Message: fmt.Sprintf("project %s cannot fail over automatically if node %s is lost: %s", p.Name, n.ID, why.Message)}, true
}

// hasSpaceFor reports whether one of the possible targets of a failover may have the disk space for it.
func (o View) hasSpaceFor(p *fsm.Project, plan fsm.FailoverPlan) bool {
	for n := range o.State.Nodes() {
		if n.ID != plan.From && (o.Leader == nil || o.Leader.Nodes[n.ID].Disk.Fits(plan.Snapshot, plan.Volumes)) && o.State.CheckVolumeTarget(p, plan.Volumes, n.ID) == nil {
			return true
		}
	}
	return false
}
