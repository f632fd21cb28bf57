package certs

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	pollInterval        = 3 * time.Second  // interval between DNS polls of hosts without a certificate
	maxHostsPerPoll     = 200              // maximum number of hosts checked in one poll
	pollTimeout         = 20 * time.Second // timeout per poll
	renewalInfoInterval = 6 * time.Hour    // interval between renewal info requests per certificate
	renewalInfoRetry    = 10 * time.Minute // retry delay when the CA provides no renewal info
)

// watch runs on the leader and finds certificates that should be ordered ahead of schedule, because their host's DNS
// was fixed or the CA suggests renewal. It also measures the age of orders with the local clock.
type watch struct {
	c       *Certs
	updated chan struct{} // signalled when there is a new observation
	stop    func()

	mu        sync.Mutex
	orderAges map[string]orderAge // keyed by certificate name, with "" for the cluster-wide pause; nil until first used
	last      string              // last host polled; "" starts from the beginning
	checkedAt map[string]time.Time
	misrouted map[string]string        // the problem found by the latest DNS check of each host, or ""
	dnsFixed  map[string]uint64        // hosts whose DNS was fixed, mapped to the failed attempt whose retry delay can be skipped
	advised   map[string]renewalAdvice // keyed by certificate name

	failedLookup failedLookup // accessed only by fetchRenewalInfo, so it needs no lock
}

// failedLookup records the last unsuccessful renewal info request.
type failedLookup struct {
	directory string
	at        time.Time
}

// orderAge records since when an order has been in its current state.
type orderAge struct {
	attempt    uint64
	inProgress bool
	at         fsm.Time // time recorded in the log
	since      time.Time
}

// renewalAdvice is the renewal time that the CA suggests for a certificate.
type renewalAdvice struct {
	of        fsm.Time // expiry of the certificate that it applies to
	renewAt   fsm.Time // 0 when there is no advice
	fetchedAt time.Time
}

func newWatch(c *Certs) *watch {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{c: c, updated: make(chan struct{}, 1), checkedAt: map[string]time.Time{}, misrouted: map[string]string{}, dnsFixed: map[string]uint64{}, advised: map[string]renewalAdvice{}}
	var wg sync.WaitGroup
	wg.Go(func() { w.run(ctx, w.recheckDNS) })
	wg.Go(func() { w.run(ctx, w.fetchRenewalInfo) }) // in its own goroutine, because a request to an unreachable CA can block for a long time
	w.stop = func() { cancel(); wg.Wait() }
	return w
}

// seen returns the observations for Plan.
func (w *watch) seen(s *fsm.State) Seen {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := Seen{Age: w.ages(s, time.Now()), DNSFixed: map[string]bool{}, RenewAt: map[string]fsm.Time{}}
	for name, a := range w.advised {
		if of := s.Certificate(name); of == nil || of.NotAfter != a.of {
			delete(w.advised, name)
		} else if a.renewAt != 0 {
			out.RenewAt[name] = a.renewAt
		}
	}
	for host, attempt := range w.dnsFixed {
		if of := s.Certificate(host); of != nil && of.Order.Attempt == attempt {
			out.DNSFixed[host] = true
		} else {
			delete(w.dnsFixed, host)
		}
	}
	return out
}

// ages returns how long each order has been in its current state. Times in the log come from other nodes, whose clocks
// may be wrong. A new leader therefore uses those times only for the initial age of failed orders. The age of an order
// in progress restarts at zero.
func (w *watch) ages(s *fsm.State, now time.Time) map[string]time.Duration {
	next, out := map[string]orderAge{}, map[string]time.Duration{}
	see := func(name string, x orderAge) {
		x.since = now
		if had := w.orderAges[name]; had.attempt == x.attempt && had.inProgress == x.inProgress && had.at == x.at {
			x.since = had.since
		} else if w.orderAges == nil && !x.inProgress {
			x.since = now.Add(-max(now.Sub(x.at.Std()), 0))
		}
		next[name], out[name] = x, now.Sub(x.since)
	}
	for of := range s.Certificates() {
		if of.Order.Node != "" || of.Order.Failures > 0 {
			see(of.Name, orderAge{attempt: of.Order.Attempt, inProgress: of.Order.Node != "", at: of.Order.At})
		}
	}
	if c := s.Cluster(); c != nil && c.ACMEPause != nil {
		see("", orderAge{at: c.ACMEPause.At})
	}
	w.orderAges = next
	return out
}

func (w *watch) run(ctx context.Context, look func(context.Context) (news bool)) {
	for ctx.Err() == nil {
		if look(ctx) {
			select {
			case w.updated <- struct{}{}:
			default:
			}
		}
		if backoff.For(ctx, pollInterval) != nil {
			return
		}
	}
}

// recheckDNS repeats the DNS check for hosts whose last order failed. It reports whether any host's problem has been
// fixed, such as a record that pointed to an unknown address or to a node that was down.
func (w *watch) recheckDNS(ctx context.Context) (news bool) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	s := w.c.cfg.State()
	ours := sync.OnceValues(func() ([]netip.Addr, error) { return ourAddresses(ctx, s) })
	for _, of := range w.failed(s) {
		blocking, problem := cmp.Or(precheck(ctx, s, of.Name, ours), absent(ctx, s, of.Name)), ""
		if found := cmp.Or(blocking, diagnose(ctx, s, of.Name)); found != nil {
			problem = found.message
		}
		if ctx.Err() != nil {
			return news
		}
		w.mu.Lock()
		if before := w.misrouted[of.Name]; blocking == nil && before != "" && before != problem {
			w.dnsFixed[of.Name] = of.Order.Attempt
			news = true
		}
		w.misrouted[of.Name], w.checkedAt[of.Name] = problem, time.Now()
		w.mu.Unlock()
	}
	return news
}

// failed returns the next batch of certificates whose orders failed because of DNS or reachability.
func (w *watch) failed(s *fsm.State) []*fsm.Certificate {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.misrouted, func(host, _ string) bool { return s.Certificate(host) == nil })
	maps.DeleteFunc(w.checkedAt, func(host string, _ time.Time) bool { return s.Certificate(host) == nil })
	var out []*fsm.Certificate
	for of := range s.Certificates() {
		if of.Name <= w.last || of.Order.Failures == 0 || of.Order.Node != "" || !canRetryEarly(of) || time.Since(w.checkedAt[of.Name]) < recheckDelay(of.Order.Failures) {
			continue
		}
		if out = append(out, of); len(out) == maxHostsPerPoll {
			w.last = of.Name
			return out
		}
	}
	w.last = ""
	return out
}

// recheckDelay returns the interval between DNS checks of a host, given its number of failures. The interval starts
// short, because a user who has just changed a record is waiting.
func recheckDelay(failures int) time.Duration {
	return min(precheckBackoff(failures)/10, 30*time.Second)
}

// fetchRenewalInfo requests suggested renewal times (RFC 9773) if the CA supports them, and reports whether it got any.
func (w *watch) fetchRenewalInfo(ctx context.Context) (news bool) {
	s := w.c.cfg.State()
	directory := s.Settings().DirectoryURL()
	if s.Settings().ACMEEmail == "" || s.Cluster().ACMEPause.Until() > fsm.Now() || w.failedLookup.directory == directory && time.Since(w.failedLookup.at) < renewalInfoRetry {
		return false
	}
	due := w.needRenewalInfo(s)
	if len(due) == 0 {
		return false
	}
	ca, err := newACMEClient(s.Settings())
	if err != nil {
		return false
	}
	defer ca.close()
	for _, of := range due {
		if dir, err := ca.GetDirectory(ctx); err != nil || dir.RenewalInfo == "" || ctx.Err() != nil {
			w.failedLookup = failedLookup{directory, time.Now()}
			return news
		}
		next := renewalAdvice{of: of.NotAfter, fetchedAt: time.Now()}
		leaf, err := leafOf(of.Chain)
		if err == nil {
			var info acme.RenewalInfo
			if info, err = ca.GetRenewalInfo(ctx, leaf); err == nil {
				next.renewAt, news = fsm.Time(info.SelectedTime.UnixMilli()), true
			}
		}
		w.mu.Lock()
		w.advised[of.Name] = next
		w.mu.Unlock()
		if err != nil && (ca.down.Load() || ca.wait.Load() > 0) { // the CA is down or rate limiting: stop for now, and let renewals follow the expiry times
			w.failedLookup = failedLookup{directory, time.Now()}
			return news
		}
	}
	return news
}

// needRenewalInfo returns the certificates whose renewal info is missing or stale.
func (w *watch) needRenewalInfo(s *fsm.State) []*fsm.Certificate {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []*fsm.Certificate
	for of := range s.Certificates() {
		if had := w.advised[of.Name]; !of.Own && of.Issued() && (had.of != of.NotAfter || time.Since(had.fetchedAt) >= renewalInfoInterval) {
			out = append(out, of)
		}
	}
	return out
}
