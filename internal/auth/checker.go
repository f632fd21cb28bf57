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
	mostAtOnce  = 4  // hashes that are made at a time: 76 MiB
	mostWaiting = 20 // requests of one client
	patience    = 10 * time.Second
)

// Checker makes and compares hashes, few at a time and one of each client: a flood of sign-ins takes neither the node's memory nor
// all its cores, and one client's do not keep others waiting.
type Checker struct {
	locks lock.Locks
	room  *lock.Room

	mu      sync.Mutex
	waiting map[string]int // by client
}

// NewChecker makes a Checker.
func NewChecker() *Checker {
	c := &Checker{waiting: map[string]int{}}
	c.room = c.locks.Room(min(mostAtOnce, max(1, runtime.GOMAXPROCS(0)/2)))
	return c
}

// nobody is compared with where there is no hash: no password has a key of zeros.
var nobody = stored{cost: present, salt: make([]byte, saltSize), key: make([]byte, keySize)}

// Check reports whether it is the password that the hash is of. Without a hash it takes as long as with one, and is false. An
// error, of code TooMany, says that it is not known.
func (c *Checker) Check(ctx context.Context, client, hash, password string) (right bool, err error) {
	against, known := parse(hash)
	if !known {
		against = nobody
	}
	err = c.turn(ctx, client, func() { right = len(password) <= Longest && against.is(password) && known })
	return right, err
}

// Hash gives the hash of a new password. It fails as Check does.
func (c *Checker) Hash(ctx context.Context, client, password string) (hash string, err error) {
	err = c.turn(ctx, client, func() { hash = newHash(password) })
	return hash, err
}

// turn does the work when it is the client's turn.
func (c *Checker) turn(ctx context.Context, client string, work func()) error {
	if !c.wait(client, 1) {
		return crowded()
	}
	defer c.wait(client, -1)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	release, err := c.locks.Alone(ctx, client, c.room)
	if err != nil {
		return crowded()
	}
	defer release()
	work()
	return nil
}

func crowded() error {
	return errs.New(errs.TooMany, "too many people sign in at this moment").WithHint("try again in some seconds")
}

// wait counts a client's requests; it refuses one more than there may be.
func (c *Checker) wait(client string, more int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.waiting[client] + more
	if n > mostWaiting {
		return false
	}
	if c.waiting[client] = n; n == 0 {
		delete(c.waiting, client)
	}
	return true
}
