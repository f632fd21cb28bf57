package agent

import (
	"context"
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

// sweepWaiting keeps the containers of deployments in progress running while this node has no step in them. The leader repairs
// only live deployments, and the other nodes' steps or the other services may need such a container to finish: a standby waits
// for its primary, and a migration for its database.
func (a *Agent) sweepWaiting(ctx context.Context, s *fsm.State) {
	for d := range s.DeploymentsIn(fsm.StatusRunning) {
		if !a.waitsHere(d) {
			continue
		}
		a.start(ctx, jobKey{kind: "waiting", id: d.ID}, func(ctx context.Context) {
			log := &stepLog{logger: a.cfg.Logger}
			for backoff.For(ctx, a.cfg.Heartbeat) == nil {
				if err := a.restartWaiting(ctx, d.Project, d.ID, log); err != nil && !stale(err) {
					a.cfg.Logger.Warn("cannot restart the container of a deployment in progress", "project", d.Project, "deployment", d.ID, "error", log.masked(err.Error()))
				}
			}
		})
	}
}

// waitsHere reports whether d is in progress, has started a long-running container on this node, and has no step left here in its
// current phase. d may be nil.
func (a *Agent) waitsHere(d *fsm.Deployment) bool {
	if d == nil || d.Status != fsm.StatusRunning || !d.IsImage() || d.OneShot || d.IsJob() || !d.Serves(a.cfg.Node) || !slices.Contains(d.Targets, a.cfg.Node) {
		return false
	}
	step := d.Step(d.Phase, a.cfg.Node)
	return step == nil || step.State == fsm.StepDone
}

// restartWaiting starts the container of such a deployment if it has stopped or is gone, as after a reboot.
func (a *Agent) restartWaiting(ctx context.Context, project, id string, log *stepLog) error {
	unlock, err := a.locks.Shared(ctx, project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	all, err := a.cfg.Apps.Containers.Containers(ctx, project)
	d := a.cfg.Replica.State().Deployment(id)
	stopped := []string{"created", "exited", "dead"} // not paused: a snapshot does that
	if c := best(all, project, id, ""); err != nil || !a.waitsHere(d) || c != nil && (c.Finished || !slices.Contains(stopped, c.State)) {
		return err
	}
	env, _, err := a.prepareContainer(ctx, d, log)
	if err == nil {
		_, err = a.startContainer(ctx, d, env, log)
	}
	return err
}
