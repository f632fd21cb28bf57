package sim

import (
	"context"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// maxDelay exceeds node_lost and a lease, so that a node's data can have moved before its report arrives.
const maxDelay = 40 * time.Second

// delays makes some of a node's reports arrive late, and after its later ones. On a real node, a report can wait in a connection
// across a partition, while the sender gives up and uses another connection.
type delays struct {
	mu    sync.Mutex
	seed  uint64    // selects the kinds of reports, and their delays
	until time.Time // reports that are sent before then may be late
}

func (w *world) delayOne() bool {
	n := w.choose((*node).running)
	if n != nil {
		n.delayReports(w.rng.Uint64())
	}
	return n != nil
}

// delayReports delays some of the reports that the node sends in the next seconds.
func (n *node) delayReports(seed uint64) {
	n.w.book.logStep("reports of %s are delayed", n.id)
	n.delays.mu.Lock()
	defer n.delays.mu.Unlock()
	n.delays.seed, n.delays.until = seed, time.Now().Add(maxDelay/2)
}

// of returns the delay of a report, or 0. It depends on the kind, so that a retry does not always overtake the report.
func (d *delays) of(kind fsm.Kind) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	rng := rand.New(rand.NewPCG(d.seed, uint64(crc32.ChecksumIEEE([]byte(kind)))))
	if !time.Now().Before(d.until) || rng.IntN(2) == 0 {
		return 0
	}
	return 1 + time.Duration(rng.Int64N(int64(maxDelay)))
}

// reporter submits the reports of a node's process.
type reporter struct {
	proposer
	n   *node
	ctx context.Context // ends with the process
	wg  *sync.WaitGroup
}

func (n *node) reporter() reporter {
	return reporter{proposer{n.cluster, n.seam, "report"}, n, n.ctx, n.wg}
}

// Propose fails with an unknown outcome if the report is delayed.
func (r reporter) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	delay := r.n.delays.of(cmd.Kind)
	if delay == 0 {
		return r.proposer.Propose(ctx, cmd)
	}
	r.wg.Go(func() { r.deliver(cmd, delay) })
	pause(ctx, min(delay, timing.Hold))
	return fsm.Result{}, errs.New(errs.Timeout, "the write was sent, but no response arrived before the timeout")
}

// deliver submits a report after its delay, or after the partition that follows.
func (r reporter) deliver(cmd fsm.Command, delay time.Duration) {
	sent := time.Now()
	for pause(r.ctx, delay); r.ctx.Err() == nil; pause(r.ctx, time.Second) {
		result, err := r.proposer.Propose(r.ctx, cmd)
		if err == nil && !result.Replayed {
			r.n.w.book.logStep("%s of %s is applied %s late", cmd.Kind, r.n.id, time.Since(sent))
			r.n.w.tally.count("late reports")
		}
		if err == nil || result.Err != nil {
			return
		}
	}
}
