package docker

import (
	"context"
	"sync"
	"time"
)

// traffic counts the requests that this process proxies to one container.
type traffic struct {
	mu       sync.Mutex
	inFlight int
	last     time.Time // when a request last started or ended
}

func (t *traffic) begin() { t.count(1) }
func (t *traffic) end()   { t.count(-1) }

func (t *traffic) count(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inFlight += n
	t.last = time.Now()
}

func (t *traffic) underWay() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inFlight > 0
}

// quiet waits until no request has been in flight for pause, counted from now at the earliest, because other nodes may
// still be routing here. It reports whether that happened within limit. The error is the context's.
func (t *traffic) quiet(ctx context.Context, pause, limit time.Duration) (bool, error) {
	began := time.Now()
	for {
		wait := t.toQuiet(began, pause)
		left := limit - time.Since(began)
		if wait <= 0 {
			return true, nil
		}
		if left <= 0 {
			return false, nil
		}
		select {
		case <-time.After(min(wait, left)):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// toQuiet returns how long to wait before checking again whether the container has been idle for pause.
func (t *traffic) toQuiet(began time.Time, pause time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inFlight > 0 {
		return pause / 10
	}
	since := began
	if t.last.After(since) {
		since = t.last
	}
	return pause - time.Since(since)
}
