package node

import (
	"context"
	"sync"
	"time"

	"kontiki/errs"
)

const (
	renewPause = 20 * time.Millisecond // minimum interval between requests to the leader
	renewLimit = time.Second           // timeout for one request, including catching up
)

// readBarrier is a read barrier for requests that found nothing locally, because the object may just have been created
// through another node. Any client can trigger it at any rate, so concurrent callers share one rate-limited request to
// the leader.
type readBarrier struct {
	ask func(ctx context.Context) error

	mu   sync.Mutex
	next *round // the round that new callers join; nil if none is waiting
	busy bool   // run is active
	last time.Time
}

// round is one request to the leader.
type round struct {
	done chan struct{} // closed when err is set
	err  error
}

// renew returns once everything committed before the call has been applied locally. It fails if the commit index cannot
// be obtained.
func (r *readBarrier) renew(ctx context.Context) error {
	r.mu.Lock()
	if r.next == nil {
		r.next = &round{done: make(chan struct{})}
	}
	mine := r.next
	if !r.busy {
		r.busy = true
		go r.run()
	}
	r.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// run sends rounds while callers are waiting. A caller that arrives during a round waits for the next one, because the
// current response may predate its call.
func (r *readBarrier) run() {
	for {
		time.Sleep(time.Until(r.last.Add(renewPause)))
		r.mu.Lock()
		now := r.next
		r.next, r.last = nil, time.Now()
		r.mu.Unlock()

		ctx, cancel := context.WithTimeout(context.Background(), renewLimit)
		now.err = r.ask(ctx)
		cancel()
		close(now.done)

		r.mu.Lock()
		if r.next == nil {
			r.busy = false
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()
	}
}

// Renew returns once this node has applied everything that was committed before the call. It fails at once if there is
// no leader.
func (n *Node) Renew(ctx context.Context) error {
	if leader, _, _ := n.cluster.Leader(); leader == "" {
		return errs.New(errs.NoLeader, "node %q does not know a leader", n.ID())
	}
	return n.readBarrier.renew(ctx)
}
