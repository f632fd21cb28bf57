package rules

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"runtime"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"kontiki/errs"
	"kontiki/internal/base/lock"
)

const (
	cacheTTL     = 5 * time.Minute
	maxCached    = 10_000 // maximum number of cached results
	maxWaiting   = 200    // pending checks per client: enough for a page and its assets
	checkTimeout = 10 * time.Second
)

// HashPassword returns a password hash for access.users in a project file. A password that is too long is an Invalid
// error.
func HashPassword(password string) (string, error) {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if errors.Is(err, bcrypt.ErrPasswordTooLong) {
		return "", errs.New(errs.Invalid, "the password is %d bytes long, but bcrypt allows at most 72", len(password)).WithHint("choose a shorter password")
	}
	if err != nil {
		return "", fmt.Errorf("failed to hash the password: %w", err)
	}
	return string(hash), nil
}

var errOverloaded = errors.New("too many pending password checks for this client")

// passwords is shared by all deployments, so that cached results survive a redeploy.
var passwords = newChecker()

// checker verifies passwords, which is slow by design. It caches results for a few minutes under a per-process keyed
// digest. It runs few checks at a time, and only one per client, so that guessing cannot use all cores or starve other
// clients.
type checker struct {
	key   [32]byte
	locks lock.Locks
	queue *lock.Semaphore

	mu      sync.Mutex
	known   map[[sha256.Size]byte]verdict
	waiting map[string]int // number of pending checks per client
}

type verdict struct {
	right bool
	until time.Time
}

func newChecker() *checker {
	c := &checker{known: map[[sha256.Size]byte]verdict{}, waiting: map[string]int{}}
	_, _ = rand.Read(c.key[:]) // never fails
	c.queue = c.locks.Semaphore(max(1, runtime.GOMAXPROCS(0)/2))
	return c
}

// check reports whether the password matches the hash. An error means that it was not checked.
func (c *checker) check(ctx context.Context, client netip.Addr, name, hash, password string) (bool, error) {
	digest := c.digest(name, hash, password)
	if v, known := c.cached(digest); known {
		return v, nil
	}
	who := origin(client)
	if !c.wait(who, 1) {
		return false, errOverloaded
	}
	defer c.wait(who, -1)
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	release, err := c.locks.Exclusive(ctx, who, c.queue)
	if err != nil {
		return false, err
	}
	defer release()
	if v, known := c.cached(digest); known { // a concurrent request checked the same password
		return v, nil
	}
	right := bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	c.remember(digest, right)
	return right, nil
}

// origin identifies a client by its IPv4 address or its IPv6 /64 network.
func origin(client netip.Addr) string {
	if client.Is6() {
		if p, err := client.Prefix(64); err == nil {
			return p.String()
		}
	}
	return client.String()
}

func (c *checker) digest(name, hash, password string) (d [sha256.Size]byte) {
	m := hmac.New(sha256.New, c.key[:])
	fmt.Fprintf(m, "%d %d %s%s%s", len(name), len(hash), name, hash, password)
	m.Sum(d[:0])
	return d
}

func (c *checker) cached(digest [sha256.Size]byte) (right, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v, known := c.known[digest]
	return v.right, known && time.Now().Before(v.until)
}

// remember caches a result. A full cache evicts expired entries first, then failures, then everything.
func (c *checker) remember(digest [sha256.Size]byte, right bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for _, dispensable := range []func(verdict) bool{
		func(v verdict) bool { return !now.Before(v.until) },
		func(v verdict) bool { return !v.right },
		func(verdict) bool { return true },
	} {
		if len(c.known) < maxCached {
			break
		}
		maps.DeleteFunc(c.known, func(_ [sha256.Size]byte, v verdict) bool { return dispensable(v) })
	}
	c.known[digest] = verdict{right, now.Add(cacheTTL)}
}

// wait changes the client's number of pending checks by the given amount. It reports false if that would exceed the
// limit.
func (c *checker) wait(who string, more int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.waiting[who] + more
	if n > maxWaiting {
		return false
	}
	if c.waiting[who] = n; n == 0 {
		delete(c.waiting, who)
	}
	return true
}
