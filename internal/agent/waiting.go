package agent

import (
	"context"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// sweepWaiting keeps the containers of deployments in progress running while this node has no step in them. The leader repairs
// only live deployments, and the other nodes' steps or the other services may need such a container to finish: a standby waits
// for its primary, and a migration for its database.
func (a *Agent) sweepWaiting(ctx context.Context, s *fsm.State) {
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if a.waitsHere(d) {
			a.keepRunning(ctx, d, a.stoppedWhileWaiting)
		}
	}
}

// waitsHere reports whether d is in progress, has started a long-running container on this node, and has no step left here in its
// current phase. d may be nil.
func (a *Agent) waitsHere(d *fsm.Deployment) bool {
	if d != nil && a.keepsMember(d) {
		return true
	}
	if d == nil || d.Status != fsm.StatusRunning || !d.IsImage() || d.OneShot || d.IsJob() || !d.Serves(a.cfg.Node) || !slices.Contains(d.Targets, a.cfg.Node) {
		return false
	}
	step := d.Step(d.Phase, a.cfg.Node)
	return step == nil || step.State == fsm.StepDone
}

// keepsMember reports whether the update w has gone on without this node, after it had replaced the container of the node's member.
// Orders and connections go to w's container, so that one must run, not the live workload's.
func (a *Agent) keepsMember(w *fsm.Deployment) bool {
	if w.Status != fsm.StatusRunning || !w.Replicated() || slices.Contains(w.Targets, a.cfg.Node) {
		return false
	}
	s := a.cfg.Replica.State()
	runs := s.MemberWorkload(w, a.cfg.Node)
	if runs == nil || runs.ID != w.ID {
		return false
	}
	m := s.GroupOf(w).MemberOn(a.cfg.Node)
	return m != nil && m.State != fsm.MemberDiscarded
}

// stoppedWhileWaiting reports whether the container of such a deployment has stopped or is gone, as after a reboot.
func (a *Agent) stoppedWhileWaiting(ctx context.Context, d *fsm.Deployment) (bool, error) {
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	if err != nil || !a.waitsHere(a.cfg.Replica.State().Deployment(d.ID)) {
		return false, err
	}
	c := best(all, d.Project, d.ID, "")
	return c == nil || !c.Finished && slices.Contains([]string{"created", "exited", "dead"}, c.State), nil
}

// keepRunning starts a job that restarts d's container whenever stopped says so. A deployment in progress gets only one restart,
// because more would hide a crash loop from its last health check. The job also runs checkStandIn.
func (a *Agent) keepRunning(ctx context.Context, d *fsm.Deployment, stopped func(context.Context, *fsm.Deployment) (bool, error)) {
	log := &stepLog{logger: a.cfg.Logger}
	restart := func(ctx context.Context) (restarted bool, _ error) {
		unlock, err := a.locks.Shared(ctx, d.Project, nil)
		if err != nil {
			return false, err
		}
		defer unlock()
		if ok, err := stopped(ctx, d); !ok {
			return false, err
		}
		env, _, err := a.prepareContainer(ctx, d, log)
		if err == nil {
			_, err = a.startContainer(ctx, d, env, log)
		}
		return err == nil, err
	}
	a.start(ctx, jobKey{kind: "keep running", id: d.ID, phase: d.Phase}, func(ctx context.Context) {
		for restarted := false; backoff.For(ctx, a.cfg.Heartbeat) == nil; {
			var err error
			if !restarted || d.Live() {
				restarted, err = restart(ctx)
			}
			if err != nil && !stale(err) && ctx.Err() == nil {
				a.cfg.Logger.Warn("cannot restart a container during a deployment", "project", d.Project, "deployment", d.ID, "error", log.masked(err.Error()))
			}
			a.checkStandIn(ctx, d.ID)
		}
		a.failingStandIns.Delete(d.ID)
	})
}

// checkStandIn checks a new container on which the health of the live service depends, and notifies the leader; see interrupted.
func (a *Agent) checkStandIn(ctx context.Context, id string) {
	s := a.cfg.Replica.State()
	d := s.Deployment(id)
	if d == nil || !d.StandsIn() || d.Replicated() || s.ActiveFor(d) == nil {
		return
	}
	began := time.Now()
	if err := a.checkApp(ctx, d); err == nil {
		a.failingStandIns.Delete(id)
	} else if !a.overlapsPause(ctx, d, began, err) {
		a.failingStandIns.Store(id, true)
	}
	if a.cfg.Hint != nil {
		a.cfg.Hint(d.Project, "a new container is waiting for its deployment")
	}
}
