package docker

import (
	"context"
	"time"

	"kontiki/errs"
)

// StopContainer waits up to grace for the deployment's container to become idle, stops it with the same grace period,
// and removes it. Its volumes are kept. A missing container is not an error.
func (e *Engine) StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	p := application(project, deployment)
	unlock, err := e.lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	found, err := e.find(ctx, p)
	if err != nil {
		return err
	}
	if err := e.unpause(ctx, p, found); err != nil { // a paused container cannot finish its requests or receive the stop signal
		return err
	}
	running := false
	for _, c := range found {
		running = running || c.State.Running && published(c) != ""
	}
	if running && e.cfg.Drain != nil {
		drained, err := e.cfg.Drain(ctx, deployment, grace)
		if err != nil {
			return errs.New(errs.Timeout, "failed to drain in-flight requests to %s: %w", p, err)
		}
		if !drained {
			e.cfg.Logger.Warn("stopping a container with requests still in flight", p.attrs("grace", grace)...)
		}
	}
	for _, c := range found {
		if err := e.remove(ctx, p, c.ID, grace); err != nil {
			return err
		}
	}
	e.dropEndpoint(p)
	e.timedOutChecks.Delete(p)
	return e.removeFiles(ctx, p)
}
