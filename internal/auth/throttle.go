package auth

import (
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
)

const (
	// forgetAfter is how long after the last failure a count is reset.
	forgetAfter = 15 * time.Minute
	// free is the number of failed attempts allowed before delays start.
	free = 5
	// maxDelay caps the delay, which starts at one second and doubles.
	maxDelay = time.Minute
	// attackThreshold is the number of failed attempts from unknown clients at which an account is considered under attack.
	attackThreshold = 20
	// unknownClientDelay is how long each unknown client must then wait before every attempt, including its first.
	unknownClientDelay = 20 * time.Second
	// freeTokens is the number of invalid API tokens a client may send before it is throttled. It is high because
	// programs keep using revoked tokens.
	freeTokens = 100
	// maxCounters limits the number of counters, and so memory use.
	maxCounters = 100_000
)

// Guard throttles failed sign-in attempts. Its counts are in memory, per node. It never locks an account: a known
// browser or address is delayed only by its own failures, and an unknown client by a minute at most.
type Guard struct {
	mu     sync.Mutex
	counts map[string]*count
}

// count tracks the failures of a client, an account, or a pair of them.
type count struct {
	failed int
	last   time.Time // time of the last failure
}

// NewGuard returns a Guard.
func NewGuard() *Guard { return &Guard{counts: map[string]*count{}} }

// Attempt is a sign-in attempt.
type Attempt struct {
	Client  string // the address, as returned by Client
	Account string
	// Known identifies the browser or address if the user has signed in from it before; otherwise it is "".
	Known string
}

// Begin counts an attempt as failed in advance, so that concurrent attempts count too; Succeeded undoes that. A TooMany
// error says how long the client must wait.
func (g *Guard) Begin(a Attempt) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	own := g.find(now, a.own()...)
	if wait := own.last.Add(pause(own.failed)).Sub(now); wait > 0 {
		return errs.New(errs.TooMany, "too many failed sign-in attempts").WithHint("try again in %s", seconds(wait))
	}
	if a.Known == "" {
		if err := g.throttleUnknown(a, now); err != nil {
			return err
		}
	}
	own.failed, own.last = own.failed+1, now
	return nil
}

// own returns the attempt's counter key. Unknown clients are counted by address, across all accounts.
func (a Attempt) own() []string {
	if a.Known != "" {
		return []string{"known", a.Known, a.Account}
	}
	return []string{"client", a.Client}
}

// throttleUnknown counts an unknown client's attempt against the account, and delays it if the account is under attack.
func (g *Guard) throttleUnknown(a Attempt, now time.Time) error {
	all := g.find(now, "account", a.Account)
	if all.failed >= attackThreshold {
		here := g.find(now, "here", a.Client, a.Account)
		if here.last.IsZero() {
			here.last = now
		}
		if wait := here.last.Add(unknownClientDelay).Sub(now); wait > 0 {
			return errs.New(errs.TooMany, "too many failed sign-in attempts for this user").
				WithHint("try again in %s, or use a browser that has signed in before", seconds(wait))
		}
		here.last = now
	}
	all.failed, all.last = all.failed+1, now
	return nil
}

// Succeeded records that an attempt succeeded. For an unknown client it undoes only that attempt; otherwise an attacker
// could reset the count by signing in to their own account.
func (g *Guard) Succeeded(a Attempt) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a.Known != "" {
		delete(g.counts, key(a.own()...))
		return
	}
	for _, k := range []string{key(a.own()...), key("account", a.Account)} {
		if c := g.counts[k]; c != nil {
			c.failed--
		}
	}
}

// pause returns the delay for the given number of failures.
func pause(failed int) time.Duration {
	if failed < free {
		return 0
	}
	return min(time.Second<<min(failed-free, 10), maxDelay)
}

// WrongToken counts an invalid API token and returns an error if the client has sent too many. Valid tokens are never
// counted or delayed.
func (g *Guard) WrongToken(client string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	c := g.find(now, "token", client)
	if c.failed >= freeTokens && now.Sub(c.last) < time.Second {
		return errs.New(errs.TooMany, "too many requests with an invalid token from this IP address (%d)", c.failed).WithHint("sign in again, or use a valid token")
	}
	c.failed, c.last = c.failed+1, now
	return nil
}

func seconds(d time.Duration) time.Duration { return max(d+time.Second-1, 0).Truncate(time.Second) }

// find returns the counter for a key, resetting it if it has expired.
func (g *Guard) find(now time.Time, of ...string) *count {
	k := key(of...)
	c := g.counts[k]
	if c != nil && now.Sub(c.last) < forgetAfter {
		return c
	}
	if c == nil && len(g.counts) >= maxCounters {
		g.evict(now)
	}
	c = &count{}
	g.counts[k] = c
	return c
}

func key(of ...string) string { return strings.Join(of, "\x00") }

// evict frees space by removing expired counters, then those with few failures, and finally all counters.
func (g *Guard) evict(now time.Time) {
	for _, dispensable := range []func(*count) bool{
		func(c *count) bool { return now.Sub(c.last) >= forgetAfter },
		func(c *count) bool { return c.failed < free },
		func(*count) bool { return true },
	} {
		maps.DeleteFunc(g.counts, func(_ string, c *count) bool { return dispensable(c) })
		if len(g.counts) < maxCounters*9/10 {
			return
		}
	}
}

// Client returns the key that identifies a client by its address. An IPv6 /64 counts as one client.
func Client(address string) string {
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return address
	}
	if ip = ip.Unmap().WithZone(""); ip.Is6() {
		if p, err := ip.Prefix(64); err == nil {
			return p.String()
		}
	}
	return ip.String()
}
