// Package lock has a lock for each key, held alone or shared, and rooms with a number of places. A place can be taken together
// with a lock, so that nobody has the one and waits for the other. Nobody waits longer than a context lasts.
package lock

import (
	"context"
	"sync"
)

// Locks has a lock for each key; one that nobody holds takes no room. The zero value is ready to use.
type Locks struct {
	mu    sync.Mutex
	held  map[string]int // by how many, or heldAlone
	again chan struct{}  // closed when something is given back; nil while nobody waits
}

// heldAlone is in the place of a number of those who share.
const heldAlone = -1

// Room has places, of which each is for one at a time.
type Room struct {
	of   *Locks
	free int
}

// Room makes a room whose places can be taken together with these locks.
func (l *Locks) Room(places int) *Room { return &Room{l, places} }

// Alone waits until nobody holds the key, and keeps everybody else out. A place in the room is taken too, unless it is nil.
func (l *Locks) Alone(ctx context.Context, key string, r *Room) (release func(), err error) {
	return l.take(ctx, key, r, func(holders int) (int, bool) { return heldAlone, holders == 0 })
}

// Shared waits until nobody holds the key alone, and keeps those out who want to. For the room see Alone.
func (l *Locks) Shared(ctx context.Context, key string, r *Room) (release func(), err error) {
	return l.take(ctx, key, r, func(holders int) (int, bool) { return holders + 1, holders != heldAlone })
}

// Held gives how many keys are held.
func (l *Locks) Held() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.held)
}

func (l *Locks) take(ctx context.Context, key string, r *Room, more func(holders int) (int, bool)) (func(), error) {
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
		l.give(func() {
			if l.held[key]--; l.held[key] <= 0 { // the last one, or who was alone
				delete(l.held, key)
			}
			if r != nil {
				r.free++
			}
		})
	}, nil
}

// await tries, under the mutex, now and whenever something is given back.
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

func (l *Locks) give(back func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	back()
	if l.again != nil {
		close(l.again)
		l.again = nil
	}
}

// Do runs fn when a place is free, unless ctx ends before.
func (r *Room) Do(ctx context.Context, fn func()) {
	if r.enter(ctx) == nil {
		defer r.leave()
		fn()
	}
}

// Yield gives up the caller's place while fn runs, which may take long.
func (r *Room) Yield(fn func() error) error {
	r.leave()
	defer func() { _ = r.enter(context.Background()) }() // which does not end
	return fn()
}

func (r *Room) enter(ctx context.Context) error {
	return r.of.await(ctx, func() bool {
		if r.free == 0 {
			return false
		}
		r.free--
		return true
	})
}

func (r *Room) leave() { r.of.give(func() { r.free++ }) }
