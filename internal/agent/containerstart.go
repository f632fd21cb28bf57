package agent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// errReplaced is returned for a container that must not start because another deployment replaces it.
var errReplaced = errs.New(errs.StaleReport, "replaced by another deployment of the project")

// ensureApp ensures that the deployment's container is running. If the deployment is still in progress, it first runs
// the deployment's tasks, such as release commands. A one-shot service has only tasks, and no long-running container.
func (a *Agent) ensureApp(ctx context.Context, d *fsm.Deployment, log *stepLog) (inst fsm.Instance, held []fsm.Held, err error) {
	s := a.cfg.Replica.State()
	env, held, err := a.prepareContainer(ctx, d, log)
	if err != nil {
		return inst, nil, err
	}
	if a.finished(d) {
		return inst, held, nil
	}
	if _, err := a.replacedProcess(ctx, d); err != nil { // the live container may be stopped below
		return inst, nil, err
	}
	if err := a.snapshotFirst(ctx, d, log); err != nil {
		return inst, nil, err
	}
	if err := a.awaitTurn(ctx, d, env, log); err != nil {
		return inst, nil, err
	}
	if d.Status == fsm.StatusRunning && d.Tasks.Done < s.TaskCount(d) {
		if err := a.awaitDependencies(ctx, d, log); err != nil {
			return inst, nil, err
		}
		// Wait for the task lock before calling whenReady, which may stop the live container.
		if _, _, err := a.awaitTaskLock(ctx, d, log); err != nil {
			return inst, nil, err
		}
		// The tasks run without the start lock, so that the live container can be repaired meanwhile.
		if err := a.whenReady(ctx, d, log, func(*fsm.Deployment) error { return nil }); err != nil {
			return inst, nil, err
		}
		if err := a.runTasks(ctx, d, env, log); err != nil {
			return inst, nil, err
		}
	}
	if d.IsJob() {
		return inst, held, a.claim(ctx, d, *d.Artifact.Image)
	}
	if d.OneShot {
		return inst, held, nil
	}
	if inst, err = a.startContainer(ctx, d, env, log); err == nil {
		err = a.awaitMember(ctx, d, log)
	}
	return inst, held, err
}

// startContainer starts the long-running container of a deployment whose tasks are done.
func (a *Agent) startContainer(ctx context.Context, d *fsm.Deployment, env map[string]string, log *stepLog) (inst fsm.Instance, err error) {
	err = a.whenReady(ctx, d, log, func(made *fsm.Deployment) error {
		if a.finished(d) { // while this start was waiting
			return nil
		}
		return a.withCopies(ctx, d, func() (err error) {
			if err := a.noteConversion(ctx, d, log); err != nil {
				return err
			}
			if inst, err = a.cfg.Apps.Containers.EnsureContainer(ctx, made, env); err != nil {
				return fmt.Errorf("failed to start the container of deployment %s: %w", d.ID, err)
			}
			return fault.Point("agent.container.after")
		})
	})
	return inst, err
}

// finished reports whether the deployment's service has run to its end. It does not run again, on any node.
func (a *Agent) finished(d *fsm.Deployment) bool {
	now := a.cfg.Replica.State().Deployment(d.ID)
	return now != nil && now.Health.Finished() && now.Live()
}

// prepareContainer fetches the image and the mounted files that a container of the deployment needs, and returns its variables.
func (a *Agent) prepareContainer(ctx context.Context, d *fsm.Deployment, log *stepLog) (env map[string]string, held []fsm.Held, err error) {
	if err := a.cfg.Replica.State().CheckHostRights(d); err != nil {
		return nil, nil, err
	}
	if held, err = a.ensureImage(ctx, d, log); err != nil {
		return nil, nil, err
	}
	if c := d.Spec.Container.Compose; c != nil && c.Files != "" {
		if err := a.cfg.Blobs.Ensure(ctx, c.Files); err != nil {
			return nil, nil, fmt.Errorf("failed to fetch the mounted files: %w", err)
		}
		held = append(held, fsm.Held{Digest: c.Files, Nodes: []string{a.cfg.Node}})
	}
	env, err = a.openEnv(ctx, d, log)
	return env, held, err
}

// startLock returns the lock key in Agent.starts for the deployment's service. The lock starts the containers of a
// service one at a time, so that each start can find and stop the containers that must not run alongside it.
func startLock(d *fsm.Deployment) string { return d.Project + "/" + d.Service }

// whenReady checks that a container of the deployment may start, prepares its volumes, and stops the containers that it must
// not overlap with. It then calls start with the start lock held, passing the deployment to create the container from.
func (a *Agent) whenReady(ctx context.Context, d *fsm.Deployment, log *stepLog, start func(*fsm.Deployment) error) error {
	release, err := a.starts.Exclusive(ctx, startLock(d), nil)
	if err != nil {
		return err
	}
	defer release()
	if a.mustNotStart(d) {
		if ok, err := a.exitedUntouched(ctx, d); !ok {
			return cmp.Or[error](err, errReplaced)
		}
	}
	if err := a.requirePort(ctx, d); err != nil {
		return err
	}
	if err := a.checkHidden(ctx, append(a.cfg.Replica.State().Displaced(d), d)...); err != nil {
		return err
	}
	if err := a.checkVolumeChange(d, log); err != nil {
		return err
	}
	if err := a.keepData(ctx, d); err != nil {
		return err
	}
	if err := a.requireVolumes(ctx, d); err != nil {
		return err
	}
	if err := a.checkPostgresVariables(ctx, d, log); err != nil {
		return err
	}
	if err := a.claimDatabase(ctx, d); err != nil {
		return err
	}
	if d.Spec.Exclusive() && !d.OneShot {
		if err := a.stopOthers(ctx, d, log); err != nil {
			return err
		}
	}
	if err := a.ensureOwnVolumes(ctx, d); err != nil {
		return err
	}
	if err := a.releaseDatabase(ctx, d, log); err != nil {
		return err
	}
	if err := fault.Point("agent.container.before"); err != nil {
		return err
	}
	made, err := a.withKeptData(ctx, d)
	if err != nil {
		return err
	}
	if err := a.restoreVolumes(ctx, made); err != nil {
		return err
	}
	return start(made)
}

// requirePort rejects a deployment without a port if the active deployment has a port. Usually the image has lost its
// EXPOSE, and every request would fail. Rollbacks are exempt, because the user asked for that earlier deployment, and so are
// declared workers.
func (a *Agent) requirePort(ctx context.Context, d *fsm.Deployment) error {
	s := a.cfg.Replica.State()
	active, numbered := s.ActiveFor(d), cmp.Or(s.Deployment(d.CreatedBy()), d)
	if d.Status != fsm.StatusRunning || d.Spec.Container.Compose != nil || numbered.RollbackOf != "" || active == nil || !active.Listens() {
		return nil
	}
	o, err := a.cfg.Apps.Containers.ExpectedContainer(ctx, d)
	if err != nil || o.Listens {
		return err
	}
	return errs.New(errs.Invalid, "the new deployment would receive no requests: unlike the live deployment, its image exposes no port").WithField("port").
		WithHint("set the application's port, such as port: 8080, or add EXPOSE to the Dockerfile. If this is a worker with no port, deploy it as a separate project")
}

// mustNotStart reports whether the deployment's container must not start on this node. That is the case if the
// deployment has ended, or if it is live and a deployment in progress needs exclusive use of its volumes. See
// exitedUntouched for the exception.
func (a *Agent) mustNotStart(d *fsm.Deployment) bool {
	s := a.cfg.Replica.State()
	now := s.Deployment(d.ID)
	return isOver(s, d) || now.Live() && a.displaced(s, now)
}

// isOver reports whether a deployment is neither in progress nor live.
func isOver(s *fsm.State, d *fsm.Deployment) bool {
	now := s.Deployment(d.ID)
	return now == nil || now.Status != fsm.StatusRunning && !now.Live()
}

// displaced reports whether the container of the live deployment d must stay stopped, because a new deployment that
// needs exclusive use of the volumes is starting on this node.
func (a *Agent) displaced(s *fsm.State, d *fsm.Deployment) bool {
	for w := range s.DeploymentsIn(fsm.StatusRunning) {
		if a.startsBeside(w, d) && s.Excludes(w, d) {
			return true
		}
	}
	return false
}

// startsBeside reports whether w, which is in progress, belongs to d's project and may have started a container on this node.
func (a *Agent) startsBeside(w, d *fsm.Deployment) bool {
	return w.Project == d.Project && w.Phase.Order() >= fsm.PhaseCopyingFiles.Order() && (slices.Contains(w.Targets, a.cfg.Node) || a.keepsMember(w))
}

// stopOthers stops the containers on this node that must not overlap with the deployment's container. The caller holds the
// deployment's start lock.
func (a *Agent) stopOthers(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	for _, old := range a.cfg.Replica.State().Displaced(d) {
		// Wait for a start of the old container that is already in progress. mustNotStart prevents later starts.
		if old.Service != d.Service {
			release, err := a.starts.Exclusive(ctx, startLock(old), nil)
			if err != nil {
				return err
			}
			release()
		}
	}
	all, err := a.cfg.Apps.Containers.Containers(ctx)
	if err != nil {
		return fmt.Errorf("failed to list containers that use the same volumes: %w", err)
	}
	for _, c := range all {
		s := a.cfg.Replica.State()
		if isOver(s, d) { // its successor has gone live meanwhile, and no longer counts as excluded
			return errReplaced
		}
		other := s.Deployment(c.Deployment)
		if c.Project != d.Project || c.Deployment == d.ID || !s.Excludes(d, other) {
			continue
		}
		if d.Preview {
			return errs.New(errs.Conflict, "cannot start the preview: deployment %s is using the same volumes", c.Deployment).
				WithHint("set overlap: true if the application can share its volumes, or deploy the preview without volumes")
		}
		log.line("info", fmt.Sprintf("stopping the container of deployment %s first, because both use the project's volumes", c.Deployment))
		if err := fault.Point("agent.container.stop.before"); err != nil {
			return err
		}
		stopping, release := a.prepareStop(ctx, other)
		grace := a.graceOf(other)
		// A deployment that raises the grace period must not kill with the old one, but needs time for its own start.
		if deadline, ok := ctx.Deadline(); ok && other != nil && other.Service == d.Service {
			grace = max(grace, min(a.graceOf(d), time.Until(deadline)/3))
		}
		killed := func() {
			log.warn(fsm.MetadataStopWarning, fmt.Sprintf("the previous container did not stop within %s and was killed, so it could not save data that it had only in "+
				"memory. If a shell starts the program, start it with exec. If it needs more time, raise stop_grace or stop_grace_period", grace.Round(time.Second)))
		}
		err := a.stopApp(engine.OnKill(stopping, killed), d.Project, c.Deployment, other, grace)
		if release(); err != nil {
			return fmt.Errorf("failed to stop the container of deployment %s: %w", c.Deployment, err)
		}
		if err := fault.Point("agent.container.stop.after"); err != nil {
			return err
		}
	}
	return nil
}
