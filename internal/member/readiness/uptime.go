package readiness

import (
	"context"
	"sync/atomic"
	"time"

	"kontiki/internal/base/loop"
)

// Uptime measures how long a node has continuously been able to serve, sampled once a second. Losing the leader does
// not reset it, because a cluster with unstable leadership must still be able to upgrade to the feature level that
// stabilizes its leadership. The zero value is ready to use.
type Uptime struct{ since atomic.Pointer[time.Time] }

// Track samples the function serves, normally Tracker.Serves, until ctx is cancelled.
func (u *Uptime) Track(ctx context.Context, serves func() error) {
	for range loop.Every(ctx, time.Second) {
		u.Sample(serves() == nil)
	}
}

// Sample records whether the node can serve now.
func (u *Uptime) Sample(serving bool) {
	if !serving {
		u.since.Store(nil)
		return
	}
	u.since.CompareAndSwap(nil, new(time.Now()))
}

// Duration returns how long the node has continuously been able to serve, or 0 if it cannot serve now.
func (u *Uptime) Duration() time.Duration {
	if since := u.since.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}
