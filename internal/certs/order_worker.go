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
	"kontiki/internal/base/feature"
	"kontiki/internal/base/loop"
	"kontiki/internal/propose"
)

// commitTimeout is how long to retry committing a result. It is long because a lost certificate still counts against the
// CA's rate limits.
const commitTimeout = 10 * time.Minute

// Run places the orders that the leader assigns to this node, until ctx is done. Orders left unfinished by a previous
// process are placed again.
func (c *Certs) Run(ctx context.Context) {
	var orders sync.WaitGroup
	defer orders.Wait()
	placed := map[placing]bool{}
	for range loop.Changes(ctx, c.cfg.Changed) {
		var given []*fsm.Certificate
		given, placed = c.assignedOrders(placed)
		for _, of := range given {
			orders.Go(func() { c.place(ctx, of) })
		}
		if backoff.For(ctx, minPlanInterval) != nil {
			return
		}
	}
}

// placing identifies one order. It includes the creation index because attempts restart at one if a certificate is
// removed and ordered again, possibly between two polls.
type placing struct {
	name             string
	created, attempt uint64
}

// assignedOrders returns the orders assigned to this node that are not in placed, and the set of all orders assigned to it.
func (c *Certs) assignedOrders(placed map[placing]bool) (given []*fsm.Certificate, all map[placing]bool) {
	all = map[placing]bool{}
	for of := range c.cfg.State().CertificateOrders(c.cfg.Node) {
		x := placing{of.Name, of.CreateIndex, of.Order.Attempt}
		if all[x] = true; !placed[x] {
			given = append(given, of)
		}
	}
	return given, all
}

// place runs an order and commits its result.
func (c *Certs) place(ctx context.Context, of *fsm.Certificate) {
	log := c.cfg.Logger.With("certificate", of.Name, "attempt", of.Order.Attempt)
	report := fsm.CertificateReport{Name: of.Name, Attempt: of.Order.Attempt}
	issued, err := c.order(ctx, of)
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, fault.ErrInjected) {
			return // same as a crash: the order is placed again, here or on another node
		}
		f := explain(of, err)
		report.Message, report.Hint, report.Refused = f.message, f.hint, f.refused
		report.RetryAfter, report.PauseAll = fsm.Millis(f.retry.Milliseconds()), fsm.Millis(f.pause.Milliseconds())
		log.Warn("certificate order failed", "error", err, "retry", f.retry)
	} else {
		report.Issued = issued.Issued
		if c.cfg.State().Has(feature.CASwitch) {
			report.Directory = issued.directory
		}
		log.Info("certificate issued", "issuer", issued.Issuer, "until", issued.NotAfter.Std())
	}
	if err := fault.Point("certs.report.before"); err != nil {
		return
	}
	if err := c.commit(ctx, report); err != nil && ctx.Err() == nil && errs.CodeOf(err) != errs.StaleReport {
		log.Warn("failed to record the result of a certificate order", "error", err)
	}
}

// commit proposes a command and retries until the outcome is known.
func (c *Certs) commit(ctx context.Context, body fsm.Body) error {
	return propose.Retry(ctx, c.cfg.Propose, c.command(body), commitTimeout)
}
