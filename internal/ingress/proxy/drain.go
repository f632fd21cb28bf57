package proxy

import (
	"context"
	"sync"
	"time"
)

// idlePeriod is how long a container must have had no request to count as drained.
const idlePeriod = 300 * time.Millisecond

// Busy reports whether the deployment's container has requests in flight.
func (p *Proxy) Busy(deployment string) bool { return p.traffic.get(deployment).inFlight > 0 }

// Drain waits until the deployment's container has been idle for idlePeriod, and reports whether that happened within
// limit. Idle time before the call does not count, because other nodes may still be routing requests here. An error is
// returned only if ctx is done.
func (p *Proxy) Drain(ctx context.Context, deployment string, limit time.Duration) (drained bool, err error) {
	p.traffic.add(deployment, 0, 1)
	defer p.traffic.add(deployment, 0, -1)
	for deadline := time.Now().Add(limit); ; {
		c := p.traffic.get(deployment)
		wait := idlePeriod - time.Since(c.changed)
		if c.inFlight > 0 {
			wait = idlePeriod / 10
		}
		left := time.Until(deadline)
		if wait <= 0 || left <= 0 {
			return wait <= 0, nil
		}
		select {
		case <-time.After(min(wait, left)):
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// traffic counts requests by deployment. It has an entry only while a request or a drain is in progress.
type traffic struct {
	mu       sync.Mutex
	counters map[string]counter
}

type counter struct {
	inFlight int
	drains   int
	changed  time.Time // when a request or a drain last started or ended
}

func (t *traffic) begin(deployment string) { t.add(deployment, 1, 0) }
func (t *traffic) end(deployment string)   { t.add(deployment, -1, 0) }

func (t *traffic) add(deployment string, requests, drains int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counters[deployment]
	c.inFlight += requests
	c.drains += drains
	if c.inFlight == 0 && c.drains == 0 {
		delete(t.counters, deployment)
		return
	}
	if c.drains > 0 { // skip reading the clock unless Drain needs c.changed
		c.changed = time.Now()
	}
	t.counters[deployment] = c
}

func (t *traffic) get(deployment string) counter {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counters[deployment]
}
