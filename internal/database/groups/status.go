package groups

import (
	"cmp"
	"context"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/database/failover"
)

// observe asks the nodes of a group's members for their reports. now is the time at which to read the monitor.
func (l *Link) observe(ctx context.Context, g *fsm.DatabaseGroup) (m *failover.Monitor, now time.Time) {
	m, now = new(failover.Monitor), time.Now()
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, member := range g.Members {
		wg.Go(func() {
			all, _ := l.Fetch(ctx, member.Node) // a node that does not respond has no reports
			if o, found := all[g.ID]; found {
				mu.Lock()
				defer mu.Unlock()
				m.Observe(g, member.Node, o.Report, now.Add(-max(o.Age, 0)))
			}
		})
	}
	wg.Wait()
	return m, now
}

// Status returns the roles and the lag of a group's members. It works on any node, and needs no leader.
func (l *Link) Status(ctx context.Context, s *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	m, now := l.observe(ctx, g)
	latest := l.Replica.State()
	if next := latest.DatabaseGroup(g.Project, g.Service); next != nil && next.ID == g.ID && next.Epoch > g.Epoch {
		s, g = latest, next // the reports may be from an epoch that began while they were fetched
	}
	return describe(s, g, func(member fsm.DatabaseMember) (failover.Report, bool) { return m.Report(g, member, now) })
}

// PlanPromotion returns the command that continues with one member's data, or why that is refused.
func (l *Link) PlanPromotion(ctx context.Context, g *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, error) {
	m, now := l.observe(ctx, g)
	return m.AcceptLoss(g, now)
}

func describe(s *fsm.State, g *fsm.DatabaseGroup, report func(fsm.DatabaseMember) (failover.Report, bool)) api.Replication {
	out := api.Replication{Project: g.Project, Service: g.Service, Phase: g.Phase, Since: g.PhaseAt, Reason: g.Reason, Epoch: g.Epoch, Synchronous: g.Synchronous,
		LastFailover: g.LastFailover}
	if w, _ := s.GroupWorkloads(g); w != nil {
		out.Health = w.Health
	}
	primaryReady, streaming, eligible := false, 0, 0
	for _, member := range g.Members {
		r, responds := report(member)
		m := api.ReplicationMember{Name: member.Name, Node: member.Node, Role: api.RoleStandby, State: member.State, Responds: responds,
			Ready: r.Ready && r.Epoch == g.Epoch, Activity: r.Describe(), Position: r.Position, Problem: problem(member, r)}
		switch ahead := r.CheckEpoch(g); {
		case !responds:
			m.Activity = "not responding"
		case ahead != nil:
			m.Activity, m.Problem = ahead.Message, ahead.Message+": "+ahead.Hint
		case member.State == fsm.MemberDiscarded:
			m.Activity = member.Reason
		}
		if routed := g.Routed(); routed != nil && routed.Name == member.Name {
			m.Role, out.Primary, primaryReady = api.RolePrimary, member.Node, m.Ready
		} else if m.Ready {
			m.Lag, streaming = &r.Lag, streaming+1
			if member.State == fsm.MemberEligible {
				eligible++
			}
		}
		out.Members = append(out.Members, m)
	}
	// A streaming standby shows that the primary runs, even while its node is restarting.
	out.Writable = out.Primary != "" && (streaming > 0 || primaryReady && !g.Synchronous)
	out.Protected = g.Phase == fsm.GroupServing && primaryReady && eligible == fsm.DatabaseGroupSize-1
	return out
}

func problem(member fsm.DatabaseMember, r failover.Report) string {
	switch {
	case r.DiskFull:
		return cmp.Or(r.Refused, r.Damaged, "the disk is almost full")
	case member.State == fsm.MemberDiscarded:
		return member.Reason
	}
	return cmp.Or(r.Refused, r.Damaged, r.Unsupported)
}
