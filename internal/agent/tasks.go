package agent

import (
	"context"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// runTasks returns once all tasks of a running deployment have succeeded, on this node or on another target. See fsm.TaskReport.
//
// After a failure the node keeps the task lock, so that no other target repeats the task. releaseTaskLock runs when the
// deployment has ended.
func (a *Agent) runTasks(ctx context.Context, d *fsm.Deployment, env map[string]string, log *stepLog) error {
	unlock, err := a.starts.Exclusive(ctx, taskLock(d), nil)
	if err != nil {
		return err
	}
	defer unlock()
	var waitingFor *fsm.Deployment
	for {
		changed, s := a.cfg.Replica.Changed(), a.cfg.Replica.State()
		now := s.Deployment(d.ID)
		if now == nil || now.Status != fsm.StatusRunning {
			return errNotNeeded
		}
		total := s.TaskCount(now)
		if now.Tasks.Done >= total {
			return nil
		}
		blocker := s.TaskBlocker(now, a.cfg.Node)
		if blocker == nil {
			// The local state may be out of date, in which case the first report is rejected.
			if err := a.runTasksFrom(ctx, d, now.Tasks.Done, total, env, log); errs.CodeOf(err) != errs.StaleReport {
				return err
			}
		} else if waitingFor == nil || blocker.ID != waitingFor.ID {
			log.line("info", fmt.Sprintf("waiting for the %s of #%d on node %s", taskName(blocker, blocker.Tasks.Done), blocker.Number, blocker.Tasks.Node))
		}
		waitingFor = blocker
		select {
		case <-changed:
		case <-ctx.Done():
			if blocker == nil {
				return ctx.Err()
			}
			return errs.New(errs.Conflict, "the %s of #%d may still be running on node %s; if that node is permanently down, run `kontiki peers remove %[3]s`",
				taskName(blocker, blocker.Tasks.Done), blocker.Number, blocker.Tasks.Node)
		}
	}
}

// runTasksFrom acquires the task lock, runs the remaining tasks and releases the lock. A task that an earlier attempt
// started is awaited, not repeated.
func (a *Agent) runTasksFrom(ctx context.Context, d *fsm.Deployment, first, total int, env map[string]string, log *stepLog) error {
	for n := first; ; n++ {
		if err := fault.Point("agent.task.report.before"); err != nil {
			return err
		}
		if err := a.propose(ctx, fsm.TaskReport{Deployment: d.ID, Node: a.cfg.Node, Done: n, Running: n < total}); err != nil {
			return err
		}
		if err := fault.Point("agent.task.report.after"); err != nil || n == total {
			return err
		}
		name := taskName(d, n)
		log.line("info", "running the "+name)
		if err := a.cfg.Apps.Containers.StartTask(ctx, d, n, env); err != nil {
			return fmt.Errorf("start the %s: %w", name, err)
		}
		if err := fault.Point("agent.task.started"); err != nil {
			return err
		}
		err := a.cfg.Apps.Containers.WaitTask(ctx, d.Project, d.ID, func(line string) { log.line("info", "| "+line) })
		if hasEnded(err) {
			return &finalError{errs.New(errs.Unhealthy, "the %s failed: %w", name, err).WithHint("fix the error in its output and redeploy")}
		}
		if err != nil {
			return fmt.Errorf("wait for the %s: %w", name, err)
		}
		if err := fault.Point("agent.task.finished"); err != nil {
			return err
		}
	}
}

// taskName describes a deployment's nth task for messages.
func taskName(d *fsm.Deployment, n int) string {
	switch {
	case !d.IsChild():
		return "release command"
	case n < len(d.Spec.Container.Release):
		return fmt.Sprintf("pre_start step %d of service %s", n+1, d.Service)
	}
	return "one-shot service " + d.Service
}

// taskLock returns the key in Agent.starts that is held while this process works on the deployment's tasks.
func taskLock(d *fsm.Deployment) string { return "task " + d.ID }

// sweepTasks releases the task locks that this node holds for deployments that have ended or were reassigned.
func (a *Agent) sweepTasks(ctx context.Context, s *fsm.State) {
	for d := range s.DeploymentsSince(a.tasksSeen) {
		if a.tasksSeen = d.ModifyIndex; d.Tasks.Node == a.cfg.Node {
			a.taskLocks[d.ID] = true
		}
	}
	for id := range a.taskLocks {
		switch d := s.Deployment(id); {
		case d == nil || d.Tasks.Node != a.cfg.Node:
			delete(a.taskLocks, id)
		case d.Status != fsm.StatusRunning || !slices.Contains(d.Targets, a.cfg.Node):
			// A job for a running deployment is canceled and replaced when the deployment's status changes.
			a.start(ctx, jobKey{kind: "task " + string(d.Status), id: id}, func(ctx context.Context) {
				a.persist(ctx, "release the task lock of deployment "+id, func() error { return a.releaseTaskLock(ctx, d) })
			})
		}
	}
}

// releaseTaskLock removes the deployment's task container and releases its task lock. If the deployment continues on another
// node, the task may finish first.
func (a *Agent) releaseTaskLock(ctx context.Context, d *fsm.Deployment) error {
	if !a.hasEngine() {
		return errs.New(errs.NoEngine, "cannot check whether the %s is still running without a Docker engine", taskName(d, d.Tasks.Done))
	}
	unlock, err := a.starts.Exclusive(ctx, taskLock(d), nil)
	if err != nil {
		return err
	}
	defer unlock()
	if d = a.cfg.Replica.State().Deployment(d.ID); d == nil || d.Tasks.Node != a.cfg.Node {
		return nil
	}
	if d.Status == fsm.StatusRunning {
		// The result is not used: the new target has its own volumes, and runs the task again.
		if err := a.cfg.Apps.Containers.WaitTask(ctx, d.Project, d.ID, func(string) {}); err != nil && !hasEnded(err) && errs.CodeOf(err) != errs.NotFound {
			return err
		}
	}
	if err := fault.Point("agent.task.stop.before"); err != nil {
		return err
	}
	if err := a.cfg.Apps.Containers.StopContainer(ctx, d.Project, d.ID, a.graceOf(d)); err != nil {
		return err
	}
	if err := fault.Point("agent.task.stop.after"); err != nil {
		return err
	}
	if d = a.cfg.Replica.State().Deployment(d.ID); d == nil {
		return nil
	}
	return a.propose(ctx, fsm.TaskReport{Deployment: d.ID, Node: a.cfg.Node, Done: d.Tasks.Done})
}
