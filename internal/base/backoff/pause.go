// Package backoff is how those wait who try something again: longer after each failure, and not beyond their context.
package backoff

import (
	"context"
	"time"
)

// Doubled gives the pause after a try, counted from 1: the first one, twice that after the second, and so on up to most. No
// number of tries overflows it.
func Doubled(first time.Duration, try int, most time.Duration) time.Duration {
	return min(min(first, most)<<min(max(try, 1)-1, 16), most)
}

// For waits, unless ctx ends before; its error says so.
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
