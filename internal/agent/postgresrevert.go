package agent

import (
	"context"
	"slices"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/loop"
)

// revertOutage is how long a member may be unready before its node reverts it out of turn. Its restart then costs nothing, and the
// members before it may be waiting for it.
const revertOutage = 30 * time.Second

// awaitRevertTurn delays the repairs that undo a failed update of a replicated database, so that its members restart one at a time,
// and the primary's after a switchover. It holds no lock or slot.
func (a *Agent) awaitRevertTurn(ctx context.Context, r *fsm.Repair) error {
	s := a.cfg.Replica.State()
	d := s.Deployment(r.Deployment)
	if r.Kind != fsm.RepairPlace && r.Kind != fsm.RepairCleanup || d == nil || s.GroupOf(d) == nil || a.cfg.Apps.Postgres == nil {
		return nil
	}
	waiting, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		a.awaitMemberOutage(waiting, d)
	})
	for range loop.Changes(waiting, a.cfg.Replica.Changed) {
		var last obstacle
		loop.Await(waiting, switchoverWait, a.cfg.Replica.Changed, func() bool {
			last = a.revertObstacle(d)
			return last != awaitsPrimary
		})
		if last != awaitsOthers { // if there is still no primary, the revert may be the fix
			break
		}
	}
	stop()
	wg.Wait()
	if g := a.cfg.Replica.State().GroupOf(d); g != nil {
		if live, _ := a.cfg.Replica.State().GroupWorkloads(g); live != nil {
			return a.awaitRewind(ctx, live, &stepLog{logger: a.cfg.Logger})
		}
	}
	return ctx.Err()
}

// awaitMemberOutage waits until this node's member of d's group has not been ready for revertOutage.
func (a *Agent) awaitMemberOutage(ctx context.Context, d *fsm.Deployment) {
	for ready := time.Now(); time.Since(ready) < revertOutage && backoff.For(ctx, time.Second) == nil; {
		if w := a.cfg.Replica.State().MemberWorkload(d, a.cfg.Node); w != nil && a.memberReport(ctx, w).Ready {
			ready = time.Now()
		}
	}
}

// obstacle is the reason why a node cannot revert its member yet.
type obstacle int

const (
	noObstacle    obstacle = iota
	awaitsOthers           // members that restart first
	awaitsPrimary          // a switchover or a failover
)

func (a *Agent) revertObstacle(d *fsm.Deployment) obstacle {
	s := a.cfg.Replica.State()
	g := s.GroupOf(d)
	if g == nil {
		return noObstacle
	}
	starting, waiting := s.RevertOrder(g)
	switch turn := slices.Index(waiting, a.cfg.Node); {
	case turn < 0:
		return noObstacle
	case g.Routed() == nil:
		return awaitsPrimary
	case turn > 0 || len(starting) > 0:
		return awaitsOthers
	case g.Phase == fsm.GroupSwitching || g.Phase == fsm.GroupServing && g.PrimaryNode() == a.cfg.Node:
		return awaitsPrimary
	}
	return noObstacle
}

// awaitRevertedMember waits until the member in d's container is ready, if other nodes will stop theirs once this one has reported.
func (a *Agent) awaitRevertedMember(ctx context.Context, d *fsm.Deployment) {
	if !d.Replicated() || a.cfg.Apps.Postgres == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.startLimit())
	defer cancel()
	for {
		s := a.cfg.Replica.State()
		g := s.GroupOf(d)
		if g == nil {
			return
		}
		_, waiting := s.RevertOrder(g)
		if !slices.ContainsFunc(waiting, func(node string) bool { return node != a.cfg.Node }) {
			return
		}
		if a.memberReport(ctx, d).Ready || backoff.For(ctx, memberPoll) != nil {
			a.awaitCatchUp(ctx, d)
			return
		}
	}
}
