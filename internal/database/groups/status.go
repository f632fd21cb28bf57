package groups

import (
	"cmp"
	"context"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/database/failover"
)

// observe asks the nodes of the groups' members for their reports, each node once. It returns a monitor for each group, by ID, and
// the time at which to read them. If quick is set, it skips the nodes that have just timed out, and returns as soon as every group
// is known to accept writes.
func (l *Link) observe(ctx context.Context, groups []*fsm.DatabaseGroup, quick bool) (map[string]*failover.Monitor, time.Time) {
	monitors, nodes, now := map[string]*failover.Monitor{}, map[string]bool{}, time.Now()
	for _, g := range groups {
		monitors[g.ID] = new(failover.Monitor)
		for _, member := range g.Members {
			if !quick || !l.justTimedOut(member.Node) {
				nodes[member.Node] = true
			}
		}
	}
	type response struct {
		node string
		all  map[string]Observation
	}
	responses := make(chan response, len(nodes))
	for node := range nodes {
		go func() {
			all, _ := l.Fetch(ctx, node) // a node that does not respond has no reports
			responses <- response{node, all}
		}()
	}
	for range len(nodes) {
		r, done := <-responses, quick
		for _, g := range groups {
			if o, found := r.all[g.ID]; found {
				monitors[g.ID].Observe(g, r.node, o.Report, now.Add(-max(o.Age, 0)))
			}
			done = done && describe(g, monitors[g.ID], now).Writable
		}
		if done {
			break
		}
	}
	return monitors, now
}

// Status returns the roles and the lag of a group's members. It works on any node, and needs no leader.
func (l *Link) Status(ctx context.Context, s *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	monitors, now := l.observe(ctx, []*fsm.DatabaseGroup{g}, false)
	return l.status(s, g, monitors[g.ID], now)
}

// Blocked returns the status of those groups that accept no writes. It waits for an unreachable node only if there is such a group,
// and not again in the calls that immediately follow.
func (l *Link) Blocked(ctx context.Context, s *fsm.State, groups []*fsm.DatabaseGroup) (out api.Replications) {
	// Requests may outlive the call, because canceling one closes its connection.
	monitors, now := l.observe(context.WithoutCancel(ctx), groups, true)
	for _, g := range groups {
		if r := l.status(s, g, monitors[g.ID], now); !r.Writable {
			out = append(out, r)
		}
	}
	return out
}

func (l *Link) status(s *fsm.State, g *fsm.DatabaseGroup, m *failover.Monitor, now time.Time) api.Replication {
	latest := l.Replica.State()
	if next := latest.DatabaseGroup(g.Project, g.Service); next != nil && next.ID == g.ID && next.Epoch > g.Epoch {
		s, g = latest, next // the reports may be from an epoch that began while they were fetched
	}
	out := describe(g, m, now)
	if w, _ := s.GroupWorkloads(g); w != nil {
		out.Health = out.Confirm(w.Health)
	}
	out.Revert = s.RevertOf(g)
	return out
}

// LowDisk returns the node of a member whose disk has only its reserve left, or "".
func (l *Link) LowDisk(ctx context.Context, g *fsm.DatabaseGroup) string {
	monitors, now := l.observe(ctx, []*fsm.DatabaseGroup{g}, false)
	for _, member := range g.Members {
		if r, responds := monitors[g.ID].Report(g, member, now); responds && r.DiskLow && member.State != fsm.MemberDiscarded {
			return member.Node
		}
	}
	return ""
}

// PlanPromotion returns the command that continues with one member's data and that member's position, or why that is refused.
func (l *Link) PlanPromotion(ctx context.Context, g *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, fsm.WALPosition, error) {
	monitors, now := l.observe(ctx, []*fsm.DatabaseGroup{g}, false)
	b, err := monitors[g.ID].AcceptLoss(g, now)
	if err != nil {
		return b, fsm.WALPosition{}, err
	}
	r, _ := monitors[g.ID].Report(g, *g.Member(b.Member), now) // AcceptLoss has chosen it by that report
	return b, r.End(), nil
}

func describe(g *fsm.DatabaseGroup, monitor *failover.Monitor, now time.Time) api.Replication {
	out := api.Replication{Project: g.Project, Service: g.Service, Phase: g.Phase, Since: g.PhaseAt, Reason: g.Reason, Epoch: g.Epoch, Synchronous: g.Synchronous,
		LastFailover: g.LastFailover}
	primaryReady, streaming, eligible := false, 0, 0
	for _, member := range g.Members {
		r, responds := monitor.Report(g, member, now)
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
	// A streaming standby shows that the primary runs, even while its node is restarting. In a switchover, the standbys keep
	// streaming while it shuts down.
	out.Writable = out.Primary != "" && (streaming > 0 || primaryReady && !g.Synchronous) && (primaryReady || g.Phase != fsm.GroupSwitching)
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
	return cmp.Or(r.Refused, r.Damaged, r.InvalidConfig, r.Unsupported)
}
