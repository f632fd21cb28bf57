// Package backoff provides exponential retry delays and a cancellable sleep.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Exponential returns the delay after attempt number try, where the first attempt is 1. The delay starts at first and
// doubles with each attempt, up to limit. It never overflows.
func Exponential(first time.Duration, try int, limit time.Duration) time.Duration {
	return min(min(first, limit)<<min(max(try, 1)-1, 16), limit)
}

// Jitter returns a random delay between half of d and d, so that many callers do not retry at the same moment.
func Jitter(d time.Duration) time.Duration { return d - rand.N(d/2+1) }

// For sleeps for d. If ctx is done first, it returns the context's error.
func For(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Recheck calls get until it fails or ok accepts its result, for about two seconds, and returns the last result. It keeps a
// momentary condition, such as a busy node that misses one status request, from being taken for a lasting one.
func Recheck[T any](ctx context.Context, get func(context.Context) (T, error), ok func(T) bool) (T, error) {
	for try := 1; ; try++ {
		result, err := get(ctx)
		if err != nil || ok(result) || try == 5 || For(ctx, 500*time.Millisecond) != nil {
			return result, err
		}
	}
}
