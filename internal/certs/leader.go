package certs

import (
	"context"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/loop"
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
	for next := range (loop.Pace{Interval: planInterval, Changed: c.cfg.Changed, Wake: watch.updated}).Passes(ctx) {
		began, state := time.Now(), c.cfg.State()
		plan := Plan(state, fsm.Now(), watch.seen(state))
		next.MinDelay = min(max(minPlanInterval, planShare*time.Since(began)), planInterval)
		if err := c.leadOnce(ctx, term, plan); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("failed to schedule some certificate orders", "term", term, "error", err)
		}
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
