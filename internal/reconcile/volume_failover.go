package reconcile

import (
	"maps"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// failoverRetry is the delay before an automatic failover that has failed is attempted again.
const failoverRetry = fsm.Time(30_000)

// bootGrace is how long a leader whose machine has booted within recentBoot waits for the nodes that have not renewed their leases since.
// After a power failure they may only boot more slowly, and a failover would lose writes.
const (
	bootGrace  = 5 * time.Minute
	recentBoot = 30 * time.Minute
)

// planVolumeFailovers starts the automatic failovers of projects whose lease has expired. The leader trusts only its own
// clock for that: it must have seen no renewal for the duration of the lease, plus a margin.
func (p *planner) planVolumeFailovers() {
	if p.o.Fenced { // the recovered node still runs its services, with a lease from its own cluster
		return
	}
	for _, n := range p.nodes {
		lease := p.s.Lease(n.ID)
		for _, name := range slices.Sorted(maps.Keys(lease.Projects)) {
			project := p.s.Project(name)
			if project == nil || p.o.LeaseSilent[n.ID] < (lease.Projects[name]+fsm.LeaseMargin).Std() {
				continue
			}
			last := project.Failover
			if last != nil && last.Phase == fsm.FailoverFailed && p.o.Now < last.FinishedAt+failoverRetry && !last.FinishedAt.Ahead(p.o.Now) {
				continue
			}
			// Compressed or sparse data may fit after all, so it gets one attempt. Further ones would fill the other nodes' disks in turn.
			f := p.scheduler().PlanFailover(project, n.ID, "", 0)
			tried := placement.LackedSpace(last) && last.FinishedAt > lease.RenewedAt
			if f.CheckAutomatic(lease.RenewedAt) == nil && (!tried || p.o.Hosts[f.To].Disk.Fits(f.Snapshot, f.Volumes)) {
				p.scheduler().Promise(f.To, f.Snapshot, f.Volumes)
				p.emit(fsm.FailoverStart{Project: name, From: n.ID, To: f.To, Snapshot: f.Snapshot.Number, Expired: lease.RenewIndex})
			}
		}
	}
}

// planFailoverCancellations ends the failovers that can no longer complete, if their target is not there to report that. They would
// block restores, moves and recoveries until it returns.
func (p *planner) planFailoverCancellations() {
	if !slices.ContainsFunc(p.nodes, func(n *fsm.Node) bool { return n.State != fsm.NodeReady }) {
		return // most plans need not visit every project
	}
	for project := range p.s.Projects("") {
		if f := project.Failover; f.Active() && p.s.CheckUnreachable(f.To) == nil && p.s.CheckFailover(project) != "" {
			p.emit(fsm.FailoverReport{Project: project.Name, ID: f.ID, Error: "node " + f.To + " is unreachable"})
		}
	}
}

// leaseSilence returns for how long this leader has seen no renewal from each node that holds a lease.
func (w *Watch) leaseSilence(s *fsm.State, now time.Time) map[string]time.Duration {
	renewals, out := map[string]seen{}, map[string]time.Duration{}
	for n := range s.Nodes() {
		lease := s.Lease(n.ID)
		if len(lease.Projects) == 0 {
			continue
		}
		last, known := w.renewals[n.ID]
		if !known || last.index != lease.RenewIndex {
			last = seen{index: lease.RenewIndex, since: now}
		}
		renewals[n.ID], out[n.ID] = last, now.Sub(last.since)
		if out[n.ID] < bootGrace && now.Sub(w.booted) < recentBoot && lease.RenewedAt.Std().Before(w.booted) {
			out[n.ID] = 0
		}
	}
	w.renewals = renewals
	return out
}

// BootGrace returns when this machine booted, and when bootGrace ends for a leader that was elected at the given time. Both are 0 if
// it does not apply.
func (l *Loop) BootGrace(elected fsm.Time) (booted, until fsm.Time) {
	end := l.cfg.Booted.Add(recentBoot)
	if end.Before(elected.Std()) {
		return 0, 0
	}
	return fsm.TimeOf(l.cfg.Booted), min(fsm.TimeOf(end), fsm.TimeOf(elected.Std().Add(bootGrace)))
}
