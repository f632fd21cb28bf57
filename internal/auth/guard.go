package auth

import (
	"net/netip"
	"strings"
	"sync"
	"time"

	"kontiki/errs"
)

const (
	// forgetAfter is how long after the last failure the count begins anew.
	forgetAfter = 15 * time.Minute
	// free is how many attempts may fail without a pause.
	free = 5
	// longestPause bounds the pause, which doubles from a second on: nobody is kept out for longer.
	longestPause = time.Minute
	// besieged is how many attempts by strangers make an account one that somebody is guessing at.
	besieged = 20
	// strangersWait is how long each stranger then waits before every attempt, the first one too.
	strangersWait = 20 * time.Second
	// freeTokens is how many wrong API tokens a client may show: programs go on with one that was revoked.
	freeTokens = 100
	// mostCounted bounds the memory.
	mostCounted = 100_000
)

// Guard counts attempts that failed, in memory: each node slows down what reaches it. An account is never locked: who signs in from a
// browser or an address that the person has used before waits for one's own failures only, and a stranger a minute at most.
type Guard struct {
	mu     sync.Mutex
	counts map[string]*count
}

// count is what failed of one client, account, or both.
type count struct {
	failed int
	last   time.Time // when something did
}

// NewGuard makes a Guard.
func NewGuard() *Guard { return &Guard{counts: map[string]*count{}} }

// Attempt is one to sign in.
type Attempt struct {
	Client  string // the address, as Client gives it
	Account string
	// Known tells the browser or the address when the person has signed in from there before; "" for a stranger.
	Known string
}

// Begin counts an attempt as failed, so that many at once count too, and Right takes that back. The error, of code TooMany, says
// that it has to wait, and for how long.
func (g *Guard) Begin(a Attempt) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	own := g.find(now, a.own()...)
	if wait := own.last.Add(pause(own.failed)).Sub(now); wait > 0 {
		return errs.New(errs.TooMany, "too many attempts to sign in have failed").WithHint("try again in %s", seconds(wait))
	}
	if a.Known == "" {
		if err := g.stranger(a, now); err != nil {
			return err
		}
	}
	own.failed, own.last = own.failed+1, now
	return nil
}

// own names what an attempt counts for: strangers' for their address, whichever account they try.
func (a Attempt) own() []string {
	if a.Known != "" {
		return []string{"known", a.Known, a.Account}
	}
	return []string{"client", a.Client}
}

// stranger counts an attempt for the account. When many have failed, each stranger waits.
func (g *Guard) stranger(a Attempt, now time.Time) error {
	all := g.find(now, "account", a.Account)
	if all.failed >= besieged {
		here := g.find(now, "here", a.Client, a.Account)
		if here.last.IsZero() {
			here.last = now
		}
		if wait := here.last.Add(strangersWait).Sub(now); wait > 0 {
			return errs.New(errs.TooMany, "somebody is trying passwords for this name").
				WithHint("try again in %s; a browser that has signed in before need not wait", seconds(wait))
		}
		here.last = now
	}
	all.failed, all.last = all.failed+1, now
	return nil
}

// Right says that an attempt that began was right. It takes back that one only: somebody with an account of one's own could guess at
// others without a pause otherwise.
func (g *Guard) Right(a Attempt) {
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

// pause is how long the next attempt waits after so many have failed.
func pause(failed int) time.Duration {
	if failed < free {
		return 0
	}
	return min(time.Second<<min(failed-free, 10), longestPause)
}

// WrongToken counts an API token that nobody has. The error says that the client is to show fewer of them. Good ones are not counted, and
// never wait.
func (g *Guard) WrongToken(client string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	c := g.find(now, "token", client)
	if c.failed >= freeTokens && now.Sub(c.last) < time.Second {
		return errs.New(errs.TooMany, "this address has sent %d wrong tokens", c.failed).WithHint("sign in again, or give a token that is good")
	}
	c.failed, c.last = c.failed+1, now
	return nil
}

func seconds(d time.Duration) time.Duration { return max(d+time.Second-1, 0).Truncate(time.Second) }

// find gives what is counted under a key, from 0 on when that is long ago.
func (g *Guard) find(now time.Time, of ...string) *count {
	k := key(of...)
	c := g.counts[k]
	if c != nil && now.Sub(c.last) < forgetAfter {
		return c
	}
	if c == nil && len(g.counts) >= mostCounted {
		g.makeRoom(now)
	}
	c = &count{}
	g.counts[k] = c
	return c
}

func key(of ...string) string { return strings.Join(of, "\x00") }

// makeRoom forgets what is old, then what has failed little, then anything.
func (g *Guard) makeRoom(now time.Time) {
	for _, dispensable := range []func(*count) bool{
		func(c *count) bool { return now.Sub(c.last) >= forgetAfter },
		func(c *count) bool { return c.failed < free },
		func(*count) bool { return true },
	} {
		for k, c := range g.counts {
			if dispensable(c) {
				delete(g.counts, k)
			}
		}
		if len(g.counts) < mostCounted*9/10 {
			return
		}
	}
}

// Client tells clients apart by their address. One has a whole network of 64 bits in IPv6.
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
