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
	planPause = 100 * time.Millisecond // between two plans at least
	planEvery = 2 * time.Second        // for what only time makes due
	planShare = 20                     // a plan takes one part in so many of the leader's time at most
)

// Lead decides what is ordered, and by whom, while this node leads in the term.
func (c *Certs) Lead(ctx context.Context, term uint64) {
	watch := newWatch(c)
	defer watch.stop()
	for ctx.Err() == nil {
		changed := c.cfg.Changed()
		began, state := time.Now(), c.cfg.State()
		plan := Plan(state, fsm.Now(), watch.seen(state))
		took := time.Since(began)
		if err := c.leadOnce(ctx, term, plan); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("some certificates are not ordered yet", "term", term, "error", err)
		}
		if backoff.For(ctx, min(max(planPause, planShare*took), planEvery)) != nil {
			return
		}
		tick := time.NewTimer(planEvery)
		select {
		case <-changed:
		case <-watch.news:
		case <-tick.C:
		case <-ctx.Done():
		}
		tick.Stop()
	}
}

// leadOnce commits a plan. What the state refuses keeps nothing else from it.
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
