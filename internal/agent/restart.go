package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// restart replaces an unhealthy server or container. It leaves a healthy server or container unchanged, because a
// repair runs again if its report was lost.
func (a *Agent) restart(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	unlock, err := a.locks.Shared(ctx, r.Project, a.repairSlots)
	if err != nil {
		return err
	}
	defer unlock()
	d := a.cfg.Replica.State().Deployment(r.Deployment)
	if d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		report.Message = "not restarted: the deployment no longer runs on this node"
		return nil
	}
	if a.endsForDrain(r, d) {
		report.Message = "not restarted: the node is being drained, and another replica is reachable"
		return nil
	}
	if d.IsImage() {
		if err := a.stopUnhealthy(ctx, d, log); err != nil {
			return err
		}
	}
	inst, _, err := a.ensureServed(ctx, a.repairSlots, d, log) // this also replaces an unhealthy site server
	if errors.Is(err, errReplaced) {
		report.Message = "not restarted: replaced by another deployment"
		return nil
	}
	report.Instance = inst
	return err
}

// stopUnhealthy stops the deployment's container unless it is healthy, a database that is busy, or about to be restarted
// by the engine.
func (a *Agent) stopUnhealthy(ctx context.Context, d *fsm.Deployment, log *stepLog) error {
	release, err := a.starts.Exclusive(ctx, startLock(d), nil)
	if err != nil {
		return err
	}
	defer release()
	all, err := a.cfg.Apps.Containers.Containers(ctx, d.Project)
	if err != nil {
		return fmt.Errorf("failed to inspect the container of deployment %s: %w", d.ID, err)
	}
	c, known := a.appHealth(ctx, d, all, time.Now()) // the inventory has spread out its checks
	if !known {
		return errs.New(errs.Unavailable, "cannot inspect the container of deployment %s", d.ID)
	}
	if serves(c) || c.Busy || c.State == stateMissing || c.State == "restarting" {
		return nil
	}
	if _, err := a.cfg.Apps.Images.Has(ctx, *d.Artifact.Image); errors.Is(err, engine.ErrIncompleteImage) {
		return err // the container could not be started again
	}
	if err := fault.Point("agent.restart.before"); err != nil {
		return err
	}
	stopping, done := a.prepareStop(ctx, d)
	defer done()
	if d.RunsDataStore() { // it may have data outside its volumes, in a format that is not saved to the trash
		log.line("info", "restarting the unhealthy container: "+c.Reason)
		err = a.cfg.Apps.Containers.HaltContainer(stopping, d.Project, d.ID, a.graceOf(d))
	} else {
		log.line("info", "replacing the unhealthy container: "+c.Reason)
		err = a.stopApp(stopping, d.Project, d.ID, d, a.graceOf(d))
	}
	if err != nil {
		return fmt.Errorf("failed to stop the unhealthy container of deployment %s: %w", d.ID, err)
	}
	return fault.Point("agent.restart.after")
}
