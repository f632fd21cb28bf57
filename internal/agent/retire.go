package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
)

// graceOf returns the stop grace period of a deployment's container. d is nil if the deployment is no longer in the state.
func (a *Agent) graceOf(d *fsm.Deployment) time.Duration {
	if d == nil {
		return engine.OwnGrace
	}
	return d.Spec.Container.StopGrace.Std()
}

// routingDelay is how long other nodes may take to stop routing requests to this node.
const routingDelay = 500 * time.Millisecond

// awaitDrained waits for a replaced container to finish its requests, up to the project's drain timeout. It holds no
// lock or slot, and returns early if the deployment is live here again or has been deleted.
func (a *Agent) awaitDrained(ctx context.Context, deployment string) error {
	began := time.Now()
	for a.cfg.Apps.Traffic != nil && a.cfg.Apps.Traffic.Busy(deployment) {
		d := a.cfg.Replica.State().Deployment(deployment)
		if d == nil || !d.IsImage() || d.Live() && d.Serves(a.cfg.Node) {
			return nil
		}
		limit := d.Spec.DrainsFor()
		if n := a.cfg.Replica.State().Node(a.cfg.Node); n != nil && n.Drain != "" { // an operator is waiting for the node to drain
			limit = min(limit, a.graceOf(d))
		}
		if time.Since(began) >= limit {
			return nil
		}
		if err := backoff.For(ctx, routingDelay/5); err != nil {
			return err
		}
	}
	return nil
}

// retire drains and stops the container of a deployment that was replaced or moved to other nodes. Its image is kept
// for a rollback. A site is removed from disk.
func (a *Agent) retire(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	d := a.cfg.Replica.State().Deployment(r.Deployment)
	if d != nil && d.Artifact != nil && !d.IsImage() {
		if d.Serves(a.cfg.Node) {
			report.Message = "still in use on this node"
			return nil
		}
		if err := backoff.For(ctx, routingDelay); err != nil {
			return err
		}
		return a.cleanup(ctx, r)
	}
	if d != nil && d.OnProjectNetwork() && !d.Spec.Exclusive() { // other containers still connect to this one until their routers are updated
		if err := backoff.For(ctx, 2*routingDelay); err != nil {
			return err
		}
	}
	if d != nil && d.Stopped && d.Supervised() && a.cfg.Apps.ArchiveWAL != nil {
		a.cfg.Apps.ArchiveWAL(ctx, d)
	}
	unlock, err := a.locks.Shared(ctx, r.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	// Wait for a start that has already passed its checks, because a move or restore relies on the report that nothing
	// writes to the volumes. So does a start on another node with the same host path or driver volume.
	if d != nil && (d.HasVolumes() || d.Spec.Exclusive()) {
		release, err := a.starts.Exclusive(ctx, startLock(d), nil)
		if err != nil {
			return err
		}
		release()
	}
	if d = a.cfg.Replica.State().Deployment(r.Deployment); d != nil && d.Live() && d.Serves(a.cfg.Node) {
		report.Message = "not removed: the deployment is live again"
		return nil
	}
	if err := fault.Point("agent.retire.before"); err != nil {
		return err
	}
	stopping, release := a.prepareStop(ctx, d)
	defer release()
	if err := a.stopApp(stopping, r.Project, r.Deployment, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("failed to shut down the old container of deployment %s: %w", r.Deployment, err)
	}
	if err := a.releaseFiles(ctx, r.Project, d); err != nil {
		return err
	}
	return fault.Point("agent.retire.after")
}

// hasEngine reports whether this node has a Docker engine. Without an engine it has no containers or images.
func (a *Agent) hasEngine() bool {
	_, without := a.cfg.Apps.Containers.(engine.None)
	return !without
}

// removeApp removes a deployment's container and images from this node. It also runs for a deployment that was
// interrupted before its artifact was known, because such a deployment may have left a partly created container or
// image.
func (a *Agent) removeApp(ctx context.Context, s *fsm.State, project, deployment string) error {
	d := s.Deployment(deployment)
	if !a.hasEngine() || d != nil && d.Artifact != nil && !d.IsImage() && d.PhaseMetadata[siteImageKey] == "" {
		return nil
	}
	grace := a.graceOf(d)
	if d == nil {
		d = &fsm.Deployment{ID: deployment, Project: project}
	} else if d.Status.InVain() && d.Tasks.Node == "" && d.Service == "" && !d.Spec.Stateful() {
		// Shorten the grace period, because the container never received traffic. Tasks, Compose services and containers with
		// data keep theirs, because they may be doing work before they go live. Only a cancellation skips it: without a grace
		// period, a slow engine is not given time to return the container's last output, which explains a failure.
		if grace = min(grace, time.Second); d.Status == fsm.StatusCancelled {
			grace = 0
		}
	}
	if err := fault.Point("agent.app.remove.before"); err != nil {
		return err
	}
	err := a.stopApp(ctx, project, deployment, s.Deployment(deployment), grace)
	if err == nil {
		err = a.cfg.Apps.Containers.RemoveImages(ctx, d, func(names []string) bool { return a.needsImage(names, deployment) })
	}
	if err == nil && (d.Status.InVain() || d.Collected) {
		err = a.removeVolumes(ctx, d)
	}
	if err == nil {
		err = a.releaseFiles(ctx, project, s.Deployment(deployment))
	}
	if err != nil {
		return fmt.Errorf("failed to remove the container and images of deployment %s: %w", deployment, err)
	}
	return fault.Point("agent.app.remove.after")
}

// NeedsImage reports whether any deployment may still need the image with these names; see fsm.ImageRef.
func (a *Agent) NeedsImage(names []string) bool { return a.needsImage(names, "") }

// needsImage reports whether any deployment except the given one may still need the image. It reads the latest state,
// so that when two deployments of an image are removed concurrently, at least one removal sees that the other
// deployment no longer needs the image.
func (a *Agent) needsImage(names []string, except string) bool {
	for d := range a.cfg.Replica.State().Deployments("") {
		if d.ID == except || !keepsArtifact(d) {
			continue
		}
		if id := d.PhaseMetadata[siteImageKey]; id != "" && slices.Contains(names, id) || d.Artifact.Image != nil && slices.ContainsFunc(names, d.Artifact.Image.Is) {
			return true
		}
	}
	return false
}

// forgetApps removes the containers and images of a project's deployments that are no longer in the state, and moves their
// volumes to the trash.
func (a *Agent) forgetApps(ctx context.Context, r *fsm.Repair) error {
	project := r.Project
	if !a.hasEngine() {
		return nil
	}
	if err := a.stopDeleted(ctx, project, nil); err != nil {
		return err
	}
	err := a.cfg.Apps.Containers.RemoveImages(ctx, &fsm.Deployment{Project: project}, func(names []string) bool { return a.needsImage(names, "") })
	if err != nil {
		return fmt.Errorf("failed to remove the images of project %s: %w", project, err)
	}
	if err := a.trashVolumesBefore(ctx, project, r.CreateIndex); err != nil {
		return err
	}
	return a.releaseFiles(ctx, project, nil) // last, because it needs disk space, which purging the volumes may free
}

// endApp stops the container of a deployment that no longer serves. It does not block other work on the project, so
// requests in flight get their full grace period. Nor does it wait for that work, which would break the stop order of a failed
// deployment's services. A failed single container is left to removeApp, which may shorten its grace period.
func (a *Agent) endApp(ctx context.Context, project, deployment string) error {
	look := func() (d *fsm.Deployment, ends bool) {
		d = a.cfg.Replica.State().Deployment(deployment)
		return d, d == nil || d.IsImage() && (!d.Status.InVain() || d.Service != "") && !(d.Live() && d.Serves(a.cfg.Node))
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
	stopping, release := a.prepareStop(ctx, d)
	defer release()
	if err := a.stopApp(stopping, project, deployment, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("failed to stop the container of deployment %s: %w", deployment, err)
	}
	return nil
}

// endDeleted is like endApp, for the containers of a deleted project.
func (a *Agent) endDeleted(ctx context.Context, project string) error {
	if !a.hasEngine() {
		return nil
	}
	unlock, err := a.locks.Shared(ctx, project, a.drains)
	if err != nil {
		return err
	}
	defer unlock()
	return a.stopDeleted(ctx, project, a.drains)
}

// stopDeleted stops the project's containers whose deployments are no longer in the state, each after its dependents.
// It releases the caller's slot while it waits for those on other nodes. If slots is nil, it does not wait for them.
func (a *Agent) stopDeleted(ctx context.Context, project string, slots *lock.Semaphore) error {
	all, err := a.cfg.Apps.Containers.Containers(ctx)
	if err != nil {
		return fmt.Errorf("failed to list the containers of project %s: %w", project, err)
	}
	s := a.cfg.Replica.State() // after the list, which may have containers of a new project with the same name
	var gone []string
	for _, c := range all {
		if c.Project == project && s.Deployment(c.Deployment) == nil {
			gone = append(gone, c.Deployment)
		}
	}
	order, began := a.stopOrder.of(project), time.Now()
	order.sort(gone)
	for _, id := range gone {
		if need := func(s *fsm.State) time.Duration { return order.need(s, a.cfg.Node, id) }; slots != nil && need(s) > 0 {
			if err := slots.Yield(func() error { return a.awaitStops(ctx, began, need) }); err != nil {
				return err
			}
		}
		stopping, release := a.prepareStop(ctx, order.prepared[id]) // the volume can be restored from the trash
		err := a.cfg.Apps.Containers.StopContainer(stopping, project, id, engine.OwnGrace)
		if release(); err != nil {
			return fmt.Errorf("failed to remove the container of deployment %s: %w", id, err)
		}
	}
	return nil
}
