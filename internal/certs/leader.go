package certs

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

const (
	minPlanInterval = 100 * time.Millisecond // minimum interval between plans
	planInterval    = 2 * time.Second        // maximum interval, for work that becomes due without a state change
	planShare       = 20                     // planning uses at most 1/planShare of the leader's time
)

// Lead assigns certificate orders to nodes while this node is the leader in term.
func (c *Certs) Lead(ctx context.Context, term uint64) {
	watch := newWatch(c)
	defer watch.stop()
	for ctx.Err() == nil {
		changed := c.cfg.Changed()
		began, state := time.Now(), c.cfg.State()
		plan := Plan(state, fsm.Now(), watch.seen(state))
		took := time.Since(began)
		if err := c.leadOnce(ctx, term, plan); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("failed to schedule some certificate orders", "term", term, "error", err)
		}
		if backoff.For(ctx, min(max(minPlanInterval, planShare*took), planInterval)) != nil {
			return
		}
		tick := time.NewTimer(planInterval)
		select {
		case <-changed:
		case <-watch.updated:
		case <-tick.C:
		case <-ctx.Done():
		}
		tick.Stop()
	}
}

// leadOnce commits a plan. A rejected command does not block the others.
func (c *Certs) leadOnce(ctx context.Context, term uint64, plan []fsm.Body) error {
	var refused error
	for _, body := range plan {
		if err := fault.Point("certs.plan.before"); err != nil {
			return err
		}
		cmd := c.command(body)
		cmd.Term = term
		switch _, err := c.cfg.Propose(ctx, cmd); {
		case err == nil || errs.CodeOf(err) == errs.StaleReport || errs.CodeOf(err) == errs.NotFound:
		case errs.Transient(err) || ctx.Err() != nil:
			return err
		default:
			refused = err
		}
		if err := fault.Point("certs.plan.after"); err != nil {
			return err
		}
	}
	return refused
}
