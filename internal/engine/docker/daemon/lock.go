package daemon

import (
	"context"

	"kontiki/errs"
	"kontiki/fsm"
)

// partLock serializes the operations on one part.
type partLock struct {
	held  chan struct{}
	users int // the holder and those that wait; guarded by Client.mu
}

// Lock acquires the part's lock, and fails when ctx is done. It validates the project name, except for pulls.
func (cli *Client) Lock(ctx context.Context, p Part) (unlock func(), err error) {
	if err := fsm.CheckProjectName(p.Project); err != nil && p.Role != RolePull {
		return nil, err
	}
	held, leave := cli.joinLock(p)
	if err := Acquire(ctx, held); err != nil {
		leave()
		return nil, err
	}
	return func() { <-held; leave() }, nil
}

// IfUnlocked calls f with the part's lock held, unless another operation holds it.
func (cli *Client) IfUnlocked(p Part, f func() error) error {
	if err := fsm.CheckProjectName(p.Project); err != nil {
		return err
	}
	held, leave := cli.joinLock(p)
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
func (cli *Client) joinLock(p Part) (held chan struct{}, leave func()) {
	cli.mu.Lock()
	defer cli.mu.Unlock()
	if cli.locks[p] == nil {
		cli.locks[p] = &partLock{held: make(chan struct{}, 1)}
	}
	l := cli.locks[p]
	l.users++
	return l.held, func() {
		cli.mu.Lock()
		defer cli.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(cli.locks, p)
		}
	}
}

// Acquire takes a lock implemented as a channel of capacity one, or fails when ctx is done.
func Acquire(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errs.New(errs.DockerTimeout, "another operation on the same container is still in progress: %w", ctx.Err())
	}
}
