package agent

import (
	"context"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/lock"
)

// awaitHealthy waits until a newly placed replica passes its health check, as in a deployment. Once the replica is
// reported, traffic is routed to this node and the replica on the previous node may be removed. The caller's slot is
// released during the wait.
func (a *Agent) awaitHealthy(ctx context.Context, slots *lock.Semaphore, d *fsm.Deployment, log *stepLog) error {
	work, stop := a.whileLive(ctx, d.ID)
	defer stop()
	err := a.ensureRouted(work, d, log)
	if err == nil {
		err = slots.Yield(func() error { return a.ensureHealthy(work, d, log) })
	}
	if work.Err() != nil && ctx.Err() == nil {
		return errs.New(errs.Conflict, "deployment %s was replaced before it started", d.ID)
	}
	return err
}

// whileLive returns a context that is canceled when the deployment is no longer live. Otherwise the deployment's
// removal would wait for a health check, which can take as long as the spec allows.
func (a *Agent) whileLive(ctx context.Context, deployment string) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			changed := a.cfg.Replica.Changed()
			if d := a.cfg.Replica.State().Deployment(deployment); d == nil || !d.Live() {
				cancel()
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, func() { cancel(); <-ended }
}
