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
	for ran := false; ; {
		changed := a.cfg.Replica.Changed()
		done, total, err := a.awaitTaskLock(ctx, d, log)
		// Return only once the local state shows the tasks as done. Until then, this node keeps a preview isolated.
		if err != nil || done >= total {
			return err
		}
		if !ran {
			// If the local state is outdated, the first report is rejected as stale. In that case, wait for the state
			// to change and try again.
			err := a.runTasksFrom(ctx, d, done, total, env, log)
			if ran = err == nil; !ran && errs.CodeOf(err) != errs.StaleReport {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitTaskLock waits until the deployment's tasks are done or this node may run them, and returns their progress. It fails
// at once if a lost node holds the lock for another deployment.
func (a *Agent) awaitTaskLock(ctx context.Context, d *fsm.Deployment, log *stepLog) (done, total int, err error) {
	for waitingFor := ""; ; {
		changed, s := a.cfg.Replica.Changed(), a.cfg.Replica.State()
		now := s.Deployment(d.ID)
		if now == nil || now.Status != fsm.StatusRunning {
			return 0, 0, errNotNeeded
		}
		blocker, total := s.TaskBlocker(now, a.cfg.Node), s.TaskCount(now)
		if blocker == nil || now.Tasks.Done >= total {
			return now.Tasks.Done, total, nil
		}
		if err := s.CheckTaskLock(now); err != nil {
			return 0, 0, &finalError{err}
		}
		if blocker.ID != waitingFor {
			waitingFor = blocker.ID
			log.line("info", fmt.Sprintf("waiting for the %s of deployment #%d on node %s", blocker.TaskName(blocker.Tasks.Done), blocker.Number, blocker.Tasks.Node))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, 0, blocker.TaskLockError()
		}
	}
}

// runTasksFrom acquires the task lock, runs the remaining tasks and releases the lock. A task that an earlier attempt
// started is awaited, not repeated.
func (a *Agent) runTasksFrom(ctx context.Context, d *fsm.Deployment, first, total int, env map[string]string, log *stepLog) error {
	for n := first; ; n++ {
		if n < total && a.cfg.Fenced != nil && a.cfg.Fenced() { // the recovered cluster may have migrated an outside database further
			return &finalError{errs.New(errs.Fenced, "cannot run the %s: this cluster is read-only (fenced)", d.TaskName(n)).
				WithHint("deploy to the recovered cluster, or run kontiki fence lift and deploy again")}
		}
		if err := fault.Point("agent.task.report.before"); err != nil {
			return err
		}
		if err := a.propose(ctx, fsm.TaskReport{Deployment: d.ID, Node: a.cfg.Node, Done: n, Running: n < total}); err != nil {
			return err
		}
		if err := fault.Point("agent.task.report.after"); err != nil || n == total {
			return err
		}
		name := d.TaskName(n)
		log.line("info", "running the "+name)
		if err := a.withCopies(ctx, d, func() error { return a.cfg.Apps.Containers.StartTask(ctx, d, n, env) }); err != nil {
			return fmt.Errorf("failed to start the %s: %w", name, err)
		}
		if err := fault.Point("agent.task.started"); err != nil {
			return err
		}
		err := a.cfg.Apps.Containers.WaitTask(ctx, d.Project, d.ID, func(line string) { log.line("info", "| "+line) })
		if hasEnded(err) {
			return &finalError{errs.New(errs.Unhealthy, "the %s failed: %w", name, err).WithHint("%s", a.taskHint(d))}
		}
		if err != nil {
			return fmt.Errorf("failed to wait for the %s: %w", name, err)
		}
		if err := fault.Point("agent.task.finished"); err != nil {
			return err
		}
	}
}

// taskHint returns the hint for a task of d that has failed.
func (a *Agent) taskHint(d *fsm.Deployment) string {
	if a.cfg.Replica.State().TasksIsolated(d) {
		return "fix the error in the command's output and redeploy. In a preview, the command can reach only the preview's services. " +
			"To allow other connections, set the service's x-kontiki.preview_tasks to \"unrestricted\"; to skip the command, set it to \"skip\""
	}
	return "fix the error in the command's output and redeploy"
}

// taskLock returns the lock key in Agent.starts for the deployment's tasks. This process holds the lock while it works
// on them.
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
			// The key includes the status. If the deployment ends while a job is waiting for its task, that job is
			// therefore canceled and a new one starts.
			a.start(ctx, jobKey{kind: "task " + string(d.Status), id: id}, func(ctx context.Context) {
				a.persist(ctx, "report the end of the migration of deployment "+id, func() error { return a.releaseTaskLock(ctx, d) })
			})
		}
	}
}

// releaseTaskLock removes the deployment's task container and releases its task lock. If the deployment continues on
// another node, the task is allowed to finish first.
func (a *Agent) releaseTaskLock(ctx context.Context, d *fsm.Deployment) error {
	if !a.hasEngine() {
		return errs.New(errs.NoEngine, "cannot check whether the %s is still running: this node has no Docker engine", d.TaskName(d.Tasks.Done))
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
		// Wait for the task, but ignore its result: the new target has its own volumes and runs the task again.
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

// awaitDependencies keeps a task from running against the container of a failed deployment, or against none.
func (a *Agent) awaitDependencies(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	announced := ""
	return a.awaitState(ctx, func(s *fsm.State) bool {
		service := s.RestartingDependency(d)
		if service != "" && service != announced {
			announced = service
			log.line("info", "waiting for service "+service+" to start again")
		}
		return service == ""
	})
}
