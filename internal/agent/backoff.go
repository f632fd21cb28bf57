package agent

import (
	"context"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	// dropDelay keeps a blob for a moment after its removal is ordered. An upload is stored before the deployment that refers
	// to it is committed, and may be of content that nothing refers to any more: by then the agent sees that it is needed.
	dropDelay = 15 * time.Second

	firstBackOff = 250 * time.Millisecond
	mostBackOff  = 30 * time.Second
)

// backOff spaces the attempts of repairs. The zero value is ready to use.
type backOff struct {
	mu    sync.Mutex
	eased time.Time     // when the cause of many failures went away, such as an engine that did not answer
	again chan struct{} // closed and replaced then
}

// ease says that repairs which have failed may work now: those that wait for their next attempt begin with it.
func (b *backOff) ease() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.again != nil {
		close(b.again)
	}
	b.eased, b.again = time.Now(), nil
}

func (b *backOff) look() (eased time.Time, again <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.again == nil {
		b.again = make(chan struct{})
	}
	return b.eased, b.again
}

// wait is what an attempt of a repair does first: a failed one is ordered again by its report.
func (b *backOff) wait(ctx context.Context, r *fsm.Repair) error {
	if r.Kind == fsm.RepairDropBlob {
		return backoff.For(ctx, dropDelay)
	}
	for began := time.Now(); ; {
		eased, again := b.look()
		left := pauseBefore(r.Attempt, began, eased) - time.Since(began)
		if left <= 0 {
			return ctx.Err()
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-again:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// pauseBefore is how long after its order an attempt begins: the pauses double up to half a minute. Once the cause of
// failures has gone they grow from the beginning again: none is longer than the cause has been gone.
func pauseBefore(attempt int, began, eased time.Time) time.Duration {
	if attempt <= 1 {
		return 0
	}
	left := backoff.Doubled(firstBackOff, attempt-1, mostBackOff)
	if eased.IsZero() {
		return left
	}
	return min(left, max(firstBackOff, began.Sub(eased)))
}
