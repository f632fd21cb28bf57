package docker

import (
	"context"

	"kontiki/errs"
	"kontiki/fsm"
)

// partLock serializes the operations on one part.
type partLock struct {
	held  chan struct{}
	users int // the holder and those that wait; guarded by Engine.mu
}

// lock acquires the part's lock, and fails when ctx is done. It validates the project name, except for pulls.
func (e *Engine) lock(ctx context.Context, p part) (unlock func(), err error) {
	if err := fsm.CheckProjectName(p.project); err != nil && p.role != rolePull {
		return nil, err
	}
	held, leave := e.joinLock(p)
	if err := acquire(ctx, held); err != nil {
		leave()
		return nil, err
	}
	return func() { <-held; leave() }, nil
}

// ifUnlocked calls f with the part's lock held, unless another operation holds it.
func (e *Engine) ifUnlocked(p part, f func() error) error {
	if err := fsm.CheckProjectName(p.project); err != nil {
		return err
	}
	held, leave := e.joinLock(p)
	defer leave()
	select {
	case held <- struct{}{}:
		defer func() { <-held }()
		return f()
	default:
		return nil
	}
}

// joinLock returns the part's lock, which exists until all its users have called leave.
func (e *Engine) joinLock(p part) (held chan struct{}, leave func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.locks[p] == nil {
		e.locks[p] = &partLock{held: make(chan struct{}, 1)}
	}
	l := e.locks[p]
	l.users++
	return l.held, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(e.locks, p)
		}
	}
}

// acquire takes a lock implemented as a channel of capacity one, or fails when ctx is done.
func acquire(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errs.New(errs.DockerTimeout, "another operation on the same container is still in progress: %w", ctx.Err())
	}
}
