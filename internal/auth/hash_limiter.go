package auth

import (
	"context"
	"runtime"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/lock"
)

const (
	maxConcurrent = 4  // concurrent hashes, which use 76 MiB in total
	maxQueued     = 20 // queued requests per client
	queueTimeout  = 10 * time.Second
)

// Checker computes and verifies password hashes with limited concurrency, one at a time per client. A flood of sign-ins
// therefore cannot exhaust the node's memory or cores, and one client cannot starve others.
type Checker struct {
	locks lock.Locks
	queue *lock.Semaphore

	mu      sync.Mutex
	waiting map[string]int // number of pending requests per client
}

// NewChecker returns a Checker.
func NewChecker() *Checker {
	c := &Checker{waiting: map[string]int{}}
	c.queue = c.locks.Semaphore(min(maxConcurrent, max(1, runtime.GOMAXPROCS(0)/2)))
	return c
}

// dummyHash is checked in place of a missing password hash. No password hashes to all zeros.
var dummyHash = stored{cost: currentCost, salt: make([]byte, saltSize), key: make([]byte, keySize)}

// Check reports whether password matches hash. Without a valid hash it returns false, but takes just as long. A TooMany
// error means that the password was not checked.
func (c *Checker) Check(ctx context.Context, client, hash, password string) (right bool, err error) {
	against, known := parse(hash)
	if !known {
		against = dummyHash
	}
	err = c.runQueued(ctx, client, func() { right = len(password) <= MaxLength && against.is(password) && known })
	return right, err
}

// Hash returns the hash of a new password. It returns the same errors as Check.
func (c *Checker) Hash(ctx context.Context, client, password string) (hash string, err error) {
	err = c.runQueued(ctx, client, func() { hash = newHash(password) })
	return hash, err
}

// runQueued runs the work once a slot is free and the client's earlier requests have finished.
func (c *Checker) runQueued(ctx context.Context, client string, work func()) error {
	if !c.wait(client, 1) {
		return errBusy()
	}
	defer c.wait(client, -1)
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	release, err := c.locks.Exclusive(ctx, client, c.queue)
	if err != nil {
		return errBusy()
	}
	defer release()
	work()
	return nil
}

func errBusy() error {
	return errs.New(errs.TooMany, "too many sign-in requests").WithHint("try again in a few seconds")
}

// wait adds more, which may be negative, to a client's count of pending requests. It returns false if the count would
// exceed the limit.
func (c *Checker) wait(client string, more int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.waiting[client] + more
	if n > maxQueued {
		return false
	}
	if c.waiting[client] = n; n == 0 {
		delete(c.waiting, client)
	}
	return true
}
