// Package coalesce lets concurrent callers share one call of a slow function. Unlike with singleflight, a caller never
// joins a call that has already started, so its result is never older than its request.
package coalesce

import (
	"context"
	"sync"
	"time"
)

// Group runs at most one call per key at a time. Callers that arrive meanwhile share the next call. The zero value is
// ready for use, and a Group is safe for concurrent use.
type Group[K comparable, V any] struct {
	// Interval is the minimum time between the starts of two calls.
	Interval time.Duration

	mu sync.Mutex
	// next has an entry for each key that has a worker goroutine. The value is the pending call that new callers join,
	// or nil if no call is pending.
	next      map[K]*call[V]
	lastStart time.Time
	workers   sync.WaitGroup
}

type call[V any] struct {
	fn    func() (V, error)
	done  chan struct{} // closed when value and err are set
	value V
	err   error
}

// Do returns the result of a call that starts after Do was called. Callers that share a call all get the same result,
// from running the first caller's fn in another goroutine. If ctx is done first, Do returns ctx.Err() and the call
// continues, so fn must have its own timeout.
func (g *Group[K, V]) Do(ctx context.Context, key K, fn func() (V, error)) (V, error) {
	c := g.join(key, fn)
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		var zero V
		return zero, ctx.Err()
	}
}

// Wait waits until no call is running or waiting. It must not be called concurrently with Do.
func (g *Group[K, V]) Wait() { g.workers.Wait() }

func (g *Group[K, V]) join(key K, fn func() (V, error)) *call[V] {
	g.mu.Lock()
	defer g.mu.Unlock()
	c, hasWorker := g.next[key]
	if c != nil {
		return c
	}
	if g.next == nil {
		g.next = map[K]*call[V]{}
	}
	c = &call[V]{fn: fn, done: make(chan struct{})}
	g.next[key] = c
	if !hasWorker {
		g.workers.Go(func() { g.work(key) })
	}
	return c
}

// work runs the key's calls until no caller is waiting.
func (g *Group[K, V]) work(key K) {
	for more := true; more; {
		time.Sleep(g.reserveStart())
		g.mu.Lock()
		c := g.next[key]
		g.next[key] = nil
		g.mu.Unlock()

		c.value, c.err = c.fn()

		g.mu.Lock()
		if more = g.next[key] != nil; !more {
			delete(g.next, key)
		}
		g.mu.Unlock()
		close(c.done)
	}
}

// reserveStart reserves the earliest start time that Interval allows, and returns the time until then.
func (g *Group[K, V]) reserveStart() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	delay := max(0, g.lastStart.Add(g.Interval).Sub(now))
	g.lastStart = now.Add(delay)
	return delay
}
