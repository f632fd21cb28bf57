package agent

import (
	"context"
	"errors"
	"fmt"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// mendRelease compares a release that served here before with its manifest byte by byte, and replaces it when it was altered.
func (a *Agent) mendRelease(ctx context.Context, d *fsm.Deployment) error {
	unlock, err := a.locks.Shared(ctx, d.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if now := a.cfg.Replica.State().Deployment(d.ID); now == nil || !now.Live() {
		return nil
	}
	return a.ensureRelease(ctx, d, a.cfg.Sites.RepairRelease)
}

// restart replaces an unhealthy server or container. One that is healthy by now stays: an order is carried out again when its
// report was lost.
func (a *Agent) restart(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	unlock, err := a.locks.Shared(ctx, r.Project, a.upkeep)
	if err != nil {
		return err
	}
	defer unlock()
	d := a.cfg.Replica.State().Deployment(r.Deployment)
	if d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		report.Message = "it no longer serves on this node"
		return nil
	}
	if d.IsImage() {
		if err := a.stopUnhealthy(ctx, d, log); err != nil {
			return err
		}
	}
	inst, _, err := a.ensureServed(ctx, a.upkeep, d, log) // which replaces an unhealthy server
	if errors.Is(err, errReplaced) {
		report.Message = "not restarted: another deployment replaces it"
		return nil
	}
	report.Instance = inst
	return err
}

// stopUnhealthy stops the deployment's container unless it is healthy.
func (a *Agent) stopUnhealthy(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	release, err := a.starts.Alone(ctx, d.Project, nil)
	if err != nil {
		return err
	}
	defer release()
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	if err != nil {
		return fmt.Errorf("inspect the container of deployment %s: %w", d.ID, err)
	}
	c, known := a.appHealth(ctx, d, all)
	if !known {
		return errs.New(errs.Unavailable, "the container of deployment %s cannot be inspected", d.ID)
	}
	if serves(c) || c.State == stateMissing {
		return nil
	}
	if err := fault.Point("agent.restart.before"); err != nil {
		return err
	}
	log.line("info", "the container is unhealthy and is replaced: "+c.Reason)
	if err := a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d)); err != nil {
		return fmt.Errorf("stop the unhealthy container of deployment %s: %w", d.ID, err)
	}
	return fault.Point("agent.restart.after")
}

// fetchBlob makes this node hold a copy of a blob. What cannot be had is given up when nothing needs it any more: an order without a
// project is not withdrawn with one.
func (a *Agent) fetchBlob(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	err := a.ensureBlob(ctx, r)
	if err != nil && ctx.Err() == nil && a.needing(r.Digest) == nil {
		report.Message = "no longer needed"
		return nil
	}
	report.Digests = []string{r.Digest}
	return err
}

// ensureBlob compares a blob that is said to be damaged with its digest first, and replaces it by another node's.
func (a *Agent) ensureBlob(ctx context.Context, r *fsm.Repair) error {
	if r.Object != fsm.ObjectDamaged {
		return a.cfg.Blobs.Ensure(ctx, r.Digest)
	}
	err := a.cfg.Blobs.Verify(ctx, r.Digest, func(ctx context.Context, _ int) error { return ctx.Err() })
	switch errs.CodeOf(err) {
	case errs.Digest:
		return a.cfg.Blobs.Replace(ctx, r.Digest)
	case errs.NotFound:
		return a.cfg.Blobs.Ensure(ctx, r.Digest)
	}
	return err
}
