package agent

import (
	"context"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	// dropDelay delays the removal of a blob. An upload is stored before its deployment is committed, and may have the
	// same content as a blob that is being dropped. The delay gives that deployment time to be committed, so that the
	// agent sees that the blob is needed.
	dropDelay = 15 * time.Second

	firstBackOff = 250 * time.Millisecond
	maxBackOff   = 30 * time.Second
)

// backOff delays the retries of repairs. The zero value is ready to use.
type backOff struct {
	mu          sync.Mutex
	recoveredAt time.Time     // when a shared cause of failures, such as an engine outage, last ended
	again       chan struct{} // closed and replaced by retryNow
}

// retryNow signals that failed repairs may succeed now, and wakes those that are waiting for a retry.
func (b *backOff) retryNow() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.again != nil {
		close(b.again)
	}
	b.recoveredAt, b.again = time.Now(), nil
}

func (b *backOff) lastRecovery() (eased time.Time, again <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.again == nil {
		b.again = make(chan struct{})
	}
	return b.recoveredAt, b.again
}

// wait blocks until the repair's attempt may start. The next attempt is assigned as soon as a failure is reported, so
// the agent applies the backoff itself.
func (b *backOff) wait(ctx context.Context, r *fsm.Repair) error {
	if r.Kind == fsm.RepairDropBlob {
		return backoff.For(ctx, dropDelay)
	}
	for began := time.Now(); ; {
		eased, again := b.lastRecovery()
		left := retryDelay(r.Attempt, began, eased) - time.Since(began)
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

// retryDelay returns the delay before an attempt, which doubles up to half a minute. eased is the time of the last
// retryNow. The delay is capped at the time since then, so that retries are frequent right after a recovery.
func retryDelay(attempt int, began, eased time.Time) time.Duration {
	if attempt <= 1 {
		return 0
	}
	left := backoff.Exponential(firstBackOff, attempt-1, maxBackOff)
	if eased.IsZero() {
		return left
	}
	return min(left, max(firstBackOff, began.Sub(eased)))
}
