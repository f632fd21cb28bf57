package certs

import (
	"context"
	"errors"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// commitLimit is how long a result is tried to be committed: a certificate that is lost counts against the authority's limits.
const commitLimit = 10 * time.Minute

// Run places the orders that the leader gives to this node, until ctx ends. An order that an earlier process has left is placed again.
func (c *Certs) Run(ctx context.Context) {
	var orders sync.WaitGroup
	defer orders.Wait()
	placed := map[placing]bool{}
	for {
		changed := c.cfg.Changed()
		var given []*fsm.Certificate
		given, placed = c.given(placed)
		for _, of := range given {
			orders.Go(func() { c.place(ctx, of) })
		}
		if backoff.For(ctx, planPause) != nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// placing is one order. Attempts count from one again when a certificate is removed and ordered anew, maybe between two looks.
type placing struct {
	name             string
	created, attempt uint64
}

// given finds the orders of this node that it has not placed yet, and gives all that it has with them.
func (c *Certs) given(placed map[placing]bool) (given []*fsm.Certificate, all map[placing]bool) {
	all = map[placing]bool{}
	for of := range c.cfg.State().CertificateOrders(c.cfg.Node) {
		x := placing{of.Name, of.CreateIndex, of.Order.Attempt}
		if all[x] = true; !placed[x] {
			given = append(given, of)
		}
	}
	return given, all
}

// place has an order made, and commits its result.
func (c *Certs) place(ctx context.Context, of *fsm.Certificate) {
	log := c.cfg.Logger.With("certificate", of.Name, "attempt", of.Order.Attempt)
	report := fsm.CertificateReport{Name: of.Name, Attempt: of.Order.Attempt}
	issued, err := c.order(ctx, of)
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, fault.ErrInjected) {
			return // as if this process had ended: the order is placed again, here or elsewhere
		}
		f := explain(of, err)
		report.Message, report.Hint, report.Refused = f.message, f.hint, f.refused
		report.RetryAfter, report.PauseAll = fsm.Millis(f.retry.Milliseconds()), fsm.Millis(f.pause.Milliseconds())
		log.Warn("a certificate was not issued", "error", err, "retry", f.retry)
	} else {
		report.Issued = issued
		log.Info("a certificate was issued", "issuer", issued.Issuer, "until", issued.NotAfter.Std())
	}
	if err := fault.Point("certs.report.before"); err != nil {
		return
	}
	if err := c.commit(ctx, report); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		log.Warn("the result of a certificate's order was not committed", "error", err)
	}
}

// commit proposes a command until it is known what came of it.
func (c *Certs) commit(ctx context.Context, body fsm.Body) error {
	ctx, cancel := context.WithTimeout(ctx, commitLimit)
	defer cancel()
	cmd := c.command(body)
	for try := 1; ; try++ {
		_, err := c.cfg.Propose(ctx, cmd)
		if err == nil || !errs.Transient(err) && errs.CodeOf(err) != errs.TooMany {
			return err
		}
		if backoff.For(ctx, backoff.Doubled(100*time.Millisecond, try, 5*time.Second)) != nil {
			return err
		}
	}
}
