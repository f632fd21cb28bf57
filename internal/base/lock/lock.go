// Package lock provides per-key read-write locks and semaphores. A lock and a semaphore slot can be acquired
// atomically, so that no caller holds one while waiting for the other. Waiting can be cancelled through a context.
package lock

import (
	"context"
	"sync"
)

// Locks is a set of locks by key. Unheld locks use no memory. The zero value is ready to use.
type Locks struct {
	mu    sync.Mutex
	held  map[string]int // number of shared holders, or heldExclusively
	again chan struct{}  // closed on any release; nil if there are no waiters
}

// heldExclusively marks an exclusive lock in held.
const heldExclusively = -1

// Semaphore limits concurrency to a fixed number of slots.
type Semaphore struct {
	of   *Locks
	free int
}

// Semaphore returns a semaphore whose slots can be acquired together with these locks.
func (l *Locks) Semaphore(places int) *Semaphore { return &Semaphore{l, places} }

// Exclusive acquires the key's lock exclusively, together with a slot in r unless r is nil.
func (l *Locks) Exclusive(ctx context.Context, key string, r *Semaphore) (release func(), err error) {
	return l.take(ctx, key, r, func(holders int) (int, bool) { return heldExclusively, holders == 0 })
}

// TryExclusive acquires the key's lock exclusively if it is free.
func (l *Locks) TryExclusive(key string) (release func(), ok bool) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	release, err := l.Exclusive(ctx, key, nil)
	return release, err == nil
}

// Shared acquires the key's lock in shared mode, together with a slot in r unless r is nil.
func (l *Locks) Shared(ctx context.Context, key string, r *Semaphore) (release func(), err error) {
	return l.take(ctx, key, r, func(holders int) (int, bool) { return holders + 1, holders != heldExclusively })
}

// Held returns the number of locked keys.
func (l *Locks) Held() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.held)
}

func (l *Locks) take(ctx context.Context, key string, r *Semaphore, more func(holders int) (int, bool)) (func(), error) {
	err := l.await(ctx, func() bool {
		holders, ok := more(l.held[key])
		if !ok || r != nil && r.free == 0 {
			return false
		}
		if l.held == nil {
			l.held = map[string]int{}
		}
		l.held[key] = holders
		if r != nil {
			r.free--
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return func() {
		l.release(func() {
			if l.held[key]--; l.held[key] <= 0 { // the last shared holder, or the exclusive one
				delete(l.held, key)
			}
			if r != nil {
				r.free++
			}
		})
	}, nil
}

// await calls try under the mutex, now and after every release, until it succeeds.
func (l *Locks) await(ctx context.Context, try func() bool) error {
	for {
		l.mu.Lock()
		if try() {
			l.mu.Unlock()
			return nil
		}
		if l.again == nil {
			l.again = make(chan struct{})
		}
		again := l.again
		l.mu.Unlock()
		select {
		case <-again:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *Locks) release(back func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	back()
	if l.again != nil {
		close(l.again)
		l.again = nil
	}
}

// Do runs fn once a slot is free, unless ctx is done first.
func (r *Semaphore) Do(ctx context.Context, fn func()) {
	if r.enter(ctx) == nil {
		defer r.leave()
		fn()
	}
}

// Yield releases the caller's slot while fn, which may be slow, runs.
func (r *Semaphore) Yield(fn func() error) error {
	r.leave()
	defer func() { _ = r.enter(context.Background()) }() // cannot fail: the context is never done
	return fn()
}

func (r *Semaphore) enter(ctx context.Context) error {
	return r.of.await(ctx, func() bool {
		if r.free == 0 {
			return false
		}
		r.free--
		return true
	})
}

func (r *Semaphore) leave() { r.of.release(func() { r.free++ }) }
