package monitor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// leaseAlerts announces what happens when a failover lease is not renewed: its services stop, and fail over if there is
// a leader.
func (o View) leaseAlerts() (out []api.Alert) {
	leaderless := o.Group.Leader == ""
	for n := range o.State.Nodes() {
		lease := o.State.Lease(n.ID)
		for _, name := range slices.Sorted(maps.Keys(lease.Projects)) {
			p := o.State.Project(name)
			if p == nil || !leaderless && !n.State.Unreachable() && !o.renewalOverdue(n.ID, lease.Projects[name]) {
				continue
			}
			switch plan := o.State.PlanFailover(p, n.ID, "", 0); {
			case len(plan.Services) == 0:
			case leaderless:
				out = append(out, o.leaseExpiring(plan))
			case !p.Failover.Active() && plan.CheckAutomatic(lease.RenewedAt) == nil:
				out = append(out, o.failoverPending(plan))
			}
		}
	}
	return out
}

// renewalOverdue reports whether a third of a lease has passed without a renewal, which means that the node has missed several.
// It uses the timer that starts the failover, so neither an election nor clock skew counts.
func (o View) renewalOverdue(node string, lease fsm.Millis) bool {
	return o.Leader != nil && o.Leader.LeaseSilent[node] > lease/3
}

func (o View) leaseExpiring(plan fsm.FailoverPlan) api.Alert {
	what := "project " + plan.Project
	if plan.Services[0] != "" {
		what += " (" + strings.Join(plan.Services, ", ") + ")"
	}
	format := "%s on node %s stops at %s, when its failover lease expires, unless the node reaches a leader"
	if o.now() >= plan.LeaseExpiry {
		format = "%s on node %s stopped at %s, when its failover lease expired, unless the node can still reach a leader"
	}
	return api.Alert{Severity: api.SeverityCritical, Kind: api.AlertLeaseExpiring, Object: plan.Project, Project: plan.Project,
		Message: fmt.Sprintf(format, what, plan.From, alertTime(plan.LeaseExpiry)), Hint: "restore the quorum; the services then start again automatically"}
}

func (o View) failoverPending(plan fsm.FailoverPlan) api.Alert {
	when, start := "shortly", o.now()+fsm.Time(plan.Wait(o.now()))
	if l := o.Leader; l != nil { // a new leader waits for the whole lease again
		if start = max(start, l.Since+fsm.Time(plan.Lease+fsm.LeaseMargin)); o.State.Lease(plan.From).RenewedAt < l.Booted {
			start = max(start, l.GraceUntil)
		}
	}
	if start > o.now() {
		when = "at about " + alertTime(start)
	}
	const unarchived = "the commits that are not archived yet"
	loss := "the writes after " + alertTime(plan.Snapshot.Instant())
	switch behind := slices.DeleteFunc(slices.Clone(plan.Volumes), func(name string) bool { return o.State.ProtectedByWAL(plan.Snapshot, name, plan.From) }); {
	case len(behind) == 0:
		loss = unarchived
	case len(behind) < len(plan.Volumes):
		loss = fmt.Sprintf("%s and the writes to %s after %s", unarchived, strings.Join(behind, ", "), alertTime(plan.Snapshot.Instant()))
	}
	hint := fmt.Sprintf("to keep %s, bring node %s back before the failover starts", loss, plan.From)
	if !o.State.Node(plan.From).State.Unreachable() {
		hint = fmt.Sprintf("to keep %s, check the log of node %s before the failover starts: it is reachable but is not renewing its failover lease", loss, plan.From)
	}
	return api.Alert{Severity: api.SeverityWarning, Kind: api.AlertFailoverPending, Object: plan.Project, Project: plan.Project,
		Message: fmt.Sprintf("project %s will fail over automatically from node %s to node %s %s, using snapshot %d", plan.Project, plan.From, plan.To, when, plan.Snapshot.Number),
		Hint:    hint}
}

func alertTime(t fsm.Time) string { return t.Std().UTC().Format("2006-01-02 15:04:05 UTC") }
