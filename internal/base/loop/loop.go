// Package loop paces the background tasks of the leader and of each node. A task ranges over its passes, and the range ends
// when the context is done.
package loop

import (
	"context"
	"iter"
	"time"

	"kontiki/internal/base/backoff"
)

// Pace says when a task's next pass starts.
type Pace struct {
	Interval time.Duration // from the start of one pass to the next, unless something below starts it earlier
	MinDelay time.Duration // the least time between two passes, so that a burst of changes causes one pass
	// Changed, if set, returns a channel that is closed by the next change. It is called before each pass, so a change during
	// the pass is not missed.
	Changed func() <-chan struct{}
	Wake    <-chan struct{} // another reason for a pass; may be nil
}

// Passes yields at once, and then whenever a pass is due. A pass may modify the yielded Pace, which affects only the wait
// that follows it.
func (p Pace) Passes(ctx context.Context) iter.Seq[*Pace] {
	return func(yield func(*Pace) bool) {
		for ctx.Err() == nil {
			var changed <-chan struct{}
			if p.Changed != nil {
				changed = p.Changed()
			}
			next, began := p, time.Now()
			if !yield(&next) || next.MinDelay > 0 && backoff.For(ctx, next.MinDelay) != nil {
				return
			}
			select {
			case <-changed:
			case <-next.Wake:
			case <-time.After(next.Interval - time.Since(began)):
			case <-ctx.Done():
			}
		}
	}
}

// Every yields at once, and then after each interval.
func Every(ctx context.Context, interval time.Duration) iter.Seq[*Pace] {
	return Pace{Interval: interval}.Passes(ctx)
}

// AfterEvery is like Every, but also waits before the first pass.
func AfterEvery(ctx context.Context, interval time.Duration) iter.Seq[*Pace] {
	return func(yield func(*Pace) bool) {
		if backoff.For(ctx, interval) == nil {
			Every(ctx, interval)(yield)
		}
	}
}

// Changes yields at once, even if ctx is done, and then after each change. changed is like Pace.Changed.
func Changes(ctx context.Context, changed func() <-chan struct{}) func(yield func() bool) {
	return func(yield func() bool) {
		for next := changed(); yield(); next = changed() {
			select {
			case <-next:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Await returns when a change makes done true, when the timeout expires, or when ctx is done.
func Await(ctx context.Context, timeout time.Duration, changed func() <-chan struct{}, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for range Changes(ctx, changed) {
		if done() {
			return
		}
	}
}
