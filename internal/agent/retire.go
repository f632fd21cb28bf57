package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// graceOf is how long a deployment's container may take to end; of one that the state knows no more the usual time.
func (a *Agent) graceOf(d *fsm.Deployment) time.Duration {
	if d == nil {
		return fsm.DefaultSpec().Container.StopGrace.Std()
	}
	return d.Spec.Container.StopGrace.Std()
}

// quietTime is how long the other nodes may take to learn that they need not send requests here any more.
const quietTime = 500 * time.Millisecond

// awaitAnswers lets a container that was replaced finish what it was asked, for as long as its project says. It holds up nothing,
// and ends when the deployment serves here again or is forgotten.
func (a *Agent) awaitAnswers(ctx context.Context, project, deployment string) error {
	began := time.Now()
	for a.cfg.Apps.Containers.Busy(project, deployment) {
		d := a.cfg.Replica.State().Deployment(deployment)
		if d == nil || !d.IsImage() || d.Live() && d.Serves(a.cfg.Node) {
			return nil
		}
		limit := d.Spec.DrainsFor()
		if n := a.cfg.Replica.State().Node(a.cfg.Node); n != nil && n.Drain != "" { // somebody waits for it to be empty
			limit = min(limit, a.graceOf(d))
		}
		if time.Since(began) >= limit {
			return nil
		}
		if err := backoff.For(ctx, quietTime/5); err != nil {
			return err
		}
	}
	return nil
}

// retire lets the container of a deployment that was replaced, or that others serve by now, finish the requests it has, then
// stops it. Its image stays: a rollback starts it again. A site goes from the disk.
func (a *Agent) retire(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	d := a.cfg.Replica.State().Deployment(r.Deployment)
	if d != nil && d.Artifact != nil && !d.IsImage() {
		if d.Serves(a.cfg.Node) {
			report.Message = "it serves on this node"
			return nil
		}
		if err := backoff.For(ctx, quietTime); err != nil {
			return err
		}
		return a.cleanup(ctx, r)
	}
	unlock, err := a.locks.Shared(ctx, r.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if d = a.cfg.Replica.State().Deployment(r.Deployment); d != nil && d.Live() && d.Serves(a.cfg.Node) {
		report.Message = "it serves again"
		return nil
	}
	if err := fault.Point("agent.retire.before"); err != nil {
		return err
	}
	if err := a.stopApp(ctx, r.Project, r.Deployment, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("retire the container of deployment %s: %w", r.Deployment, err)
	}
	return fault.Point("agent.retire.after")
}

// hasEngine reports whether this node has an engine at all: without one it has no container and no image.
func (a *Agent) hasEngine() bool {
	_, without := a.cfg.Apps.Containers.(NoEngine)
	return !without
}

// removeApp removes the container and the images that this node has of a deployment. One that was cut off before anybody
// knew what it is may have left a half of either.
func (a *Agent) removeApp(ctx context.Context, s *fsm.State, project, deployment string) error {
	d := s.Deployment(deployment)
	if !a.hasEngine() || d != nil && d.Artifact != nil && !d.IsImage() {
		return nil
	}
	grace := a.graceOf(d)
	if d == nil {
		d = &fsm.Deployment{ID: deployment, Project: project}
	} else if d.Status.InVain() {
		grace = 0 // nobody was ever sent there
	}
	if err := fault.Point("agent.app.remove.before"); err != nil {
		return err
	}
	err := a.stopApp(ctx, project, deployment, s.Deployment(deployment), grace)
	if err == nil {
		err = a.cfg.Apps.Containers.RemoveImages(ctx, d, func(names []string) bool { return a.needsImage(names, deployment) })
	}
	if err == nil && d.Status.InVain() {
		err = a.removeVolumes(ctx, d)
	}
	if err != nil {
		return fmt.Errorf("remove the container and images of deployment %s: %w", deployment, err)
	}
	return fault.Point("agent.app.remove.after")
}

// NeedsImage reports whether a deployment may still come to need the image that is known by these names; see fsm.ImageRef.
func (a *Agent) NeedsImage(names []string) bool { return a.needsImage(names, "") }

// needsImage reports whether a deployment of any project, other than the given one, may still come to need the image. It
// asks the state of now: of two that are removed at the same time, one has to see that the other needs it no more.
func (a *Agent) needsImage(names []string, but string) bool {
	for d := range a.cfg.Replica.State().Deployments("") {
		if d.ID != but && keepsArtifact(d) && d.Artifact.Image != nil && slices.ContainsFunc(names, d.Artifact.Image.Is) {
			return true
		}
	}
	return false
}

// forgetApps removes the containers of a project whose deployments the state knows no more, their images and volumes.
func (a *Agent) forgetApps(ctx context.Context, s *fsm.State, r *fsm.Repair) error {
	project := r.Project
	if !a.hasEngine() {
		return nil
	}
	if err := a.stopGone(ctx, s, project); err != nil {
		return err
	}
	err := a.cfg.Apps.Containers.RemoveImages(ctx, &fsm.Deployment{Project: project}, func(names []string) bool { return a.needsImage(names, "") })
	if err != nil {
		return fmt.Errorf("remove the images of project %s: %w", project, err)
	}
	return a.removeVolumesBefore(ctx, project, r.CreateIndex)
}

// endApp stops the container of a deployment that serves no more, beside other work on the project: requests that are under
// way may take as long as they are allowed to.
func (a *Agent) endApp(ctx context.Context, project, deployment string) error {
	look := func() (d *fsm.Deployment, ends bool) {
		d = a.cfg.Replica.State().Deployment(deployment)
		return d, d == nil || d.IsImage() && !d.Status.InVain() && !(d.Live() && d.Serves(a.cfg.Node))
	}
	if _, ends := look(); !ends || !a.hasEngine() {
		return nil
	}
	unlock, err := a.locks.Shared(ctx, project, a.drains)
	if err != nil {
		return err
	}
	defer unlock()
	d, ends := look()
	if !ends {
		return nil
	}
	if err := a.stopApp(ctx, project, deployment, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("stop the container of deployment %s: %w", deployment, err)
	}
	return nil
}

// endGone is endApp for the containers of a deleted project.
func (a *Agent) endGone(ctx context.Context, project string) error {
	if !a.hasEngine() {
		return nil
	}
	unlock, err := a.locks.Shared(ctx, project, a.drains)
	if err != nil {
		return err
	}
	defer unlock()
	return a.stopGone(ctx, a.cfg.Replica.State(), project)
}

// stopGone stops the containers of a project whose deployments the state knows no more.
func (a *Agent) stopGone(ctx context.Context, s *fsm.State, project string) error {
	all, err := a.cfg.Apps.Containers.Containers(ctx)
	if err != nil {
		return fmt.Errorf("look for containers of project %s: %w", project, err)
	}
	for _, c := range all {
		if c.Project != project || s.Deployment(c.Deployment) != nil {
			continue
		}
		if err := a.cfg.Apps.Containers.StopContainer(ctx, project, c.Deployment, a.graceOf(nil)); err != nil {
			return fmt.Errorf("remove the container of deployment %s: %w", c.Deployment, err)
		}
	}
	return nil
}
