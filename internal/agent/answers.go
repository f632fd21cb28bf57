package agent

import (
	"context"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/lock"
)

// ensureAnswers makes sure that a release that is placed here passes its health check, as a deployment's own phases do: from
// the report on, users are sent here, and the node that served until then may leave. The slot that is held is not while it starts.
func (a *Agent) ensureAnswers(ctx context.Context, slots *lock.Room, d *fsm.Deployment, log *stepLog) error {
	work, stop := a.whileLive(ctx, d.ID)
	defer stop()
	err := a.ensureRouted(work, d, log)
	if err == nil {
		err = slots.Yield(func() error { return a.ensureHealthy(work, d, log) })
	}
	if work.Err() != nil && ctx.Err() == nil {
		return errs.New(errs.Conflict, "deployment %s was replaced before it ran", d.ID)
	}
	return err
}

// whileLive gives a context that ends when the deployment is no longer to serve: a health check may take as long as the spec
// says, and what is to remove the deployment waits for it.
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
