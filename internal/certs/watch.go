package certs

import (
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
	lookEvery   = 3 * time.Second  // between two looks at the hosts that have no certificate
	mostLooks   = 200              // hosts in one of them
	looksLimit  = 20 * time.Second // for one of them
	adviceEvery = 6 * time.Hour    // between two questions about a certificate's renewal
	askedInVain = 10 * time.Minute // between two questions to an authority that does not answer them
)

// watch finds out, while this node leads, what lets orders be placed earlier than the state says: hosts that have come to lead here, and
// certificates that their authority wants to be renewed. And it counts the time between orders by this node's own clock.
type watch struct {
	c    *Certs
	news chan struct{} // gets a value when there is something new
	stop func()

	mu      sync.Mutex
	sights  map[string]sight // orders by certificate, and the authority's pause under ""; nil before the first
	last    string           // host of the last look, "" for beginning anew
	looked  map[string]time.Time
	misled  map[string]bool   // hosts that did not lead here when that was last looked at
	mended  map[string]uint64 // hosts that do now, with the attempt that need not be waited after
	advised map[string]advice // by certificate

	vain vain // of ask only
}

// vain is when an authority has last been asked about renewals in vain.
type vain struct {
	directory string
	at        time.Time
}

// sight is since when an order has been as it is.
type sight struct {
	attempt  uint64
	underWay bool
	at       fsm.Time // in the log
	since    time.Time
}

// advice is when an authority wants a certificate to be renewed.
type advice struct {
	of    fsm.Time // end of the certificate that it is about
	renew fsm.Time // 0 when there is no advice
	asked time.Time
}

func newWatch(c *Certs) *watch {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{c: c, news: make(chan struct{}, 1), looked: map[string]time.Time{}, misled: map[string]bool{}, mended: map[string]uint64{}, advised: map[string]advice{}}
	var wg sync.WaitGroup
	wg.Go(func() { w.run(ctx, w.look) })
	wg.Go(func() { w.run(ctx, w.ask) }) // an authority that is away may take long to say nothing
	w.stop = func() { cancel(); wg.Wait() }
	return w
}

// seen gives what Plan is to know beside the state.
func (w *watch) seen(s *fsm.State) Seen {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := Seen{Age: w.ages(s, time.Now()), Mended: map[string]bool{}, Renew: map[string]fsm.Time{}}
	for name, a := range w.advised {
		if of := s.Certificate(name); of == nil || of.NotAfter != a.of {
			delete(w.advised, name)
		} else if a.renew != 0 {
			out.Renew[name] = a.renew
		}
	}
	for host, attempt := range w.mended {
		if of := s.Certificate(host); of != nil && of.Order.Attempt == attempt {
			out.Mended[host] = true
		} else {
			delete(w.mended, host)
		}
	}
	return out
}

// ages says for how long orders have been as they are. Orders and failures come with the times of other nodes, whose clocks may be wrong.
// A leader's first look takes the age of failures from there; an order under way is counted anew.
func (w *watch) ages(s *fsm.State, now time.Time) map[string]time.Duration {
	next, out := map[string]sight{}, map[string]time.Duration{}
	see := func(name string, x sight) {
		x.since = now
		if had := w.sights[name]; had.attempt == x.attempt && had.underWay == x.underWay && had.at == x.at {
			x.since = had.since
		} else if w.sights == nil && !x.underWay {
			x.since = now.Add(-max(now.Sub(x.at.Std()), 0))
		}
		next[name], out[name] = x, now.Sub(x.since)
	}
	for of := range s.Certificates() {
		if of.Order.Node != "" || of.Order.Failures > 0 {
			see(of.Name, sight{attempt: of.Order.Attempt, underWay: of.Order.Node != "", at: of.Order.At})
		}
	}
	if c := s.Cluster(); c != nil && c.ACMEPause != nil {
		see("", sight{at: c.ACMEPause.At})
	}
	w.sights = next
	return out
}

func (w *watch) run(ctx context.Context, look func(context.Context) (news bool)) {
	for ctx.Err() == nil {
		if look(ctx) {
			select {
			case w.news <- struct{}{}:
			default:
			}
		}
		if backoff.For(ctx, lookEvery) != nil {
			return
		}
	}
}

// look asks the DNS again about hosts whose last order has failed, and reports whether one of them leads here now that did not, or led to a
// node that was away.
func (w *watch) look(ctx context.Context) (news bool) {
	ctx, cancel := context.WithTimeout(ctx, looksLimit)
	defer cancel()
	s := w.c.cfg.State()
	ours := sync.OnceValues(func() ([]netip.Addr, error) { return ourAddresses(ctx, s) })
	for _, of := range w.failed(s) {
		err := w.c.look(ctx, s, of.Name, ours)
		if err == nil {
			err = w.c.absent(ctx, s, of.Name)
		}
		if ctx.Err() != nil {
			return news
		}
		w.mu.Lock()
		if err == nil && w.misled[of.Name] {
			w.mended[of.Name] = of.Order.Attempt
			news = true
		}
		w.misled[of.Name], w.looked[of.Name] = err != nil, time.Now()
		w.mu.Unlock()
	}
	return news
}

// failed gives certificates whose order waits because of their hosts, beginning after the last ones.
func (w *watch) failed(s *fsm.State) []*fsm.Certificate {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.misled, func(host string, _ bool) bool { return s.Certificate(host) == nil })
	maps.DeleteFunc(w.looked, func(host string, _ time.Time) bool { return s.Certificate(host) == nil })
	var out []*fsm.Certificate
	for of := range s.Certificates() {
		if of.Name <= w.last || of.Order.Failures == 0 || of.Order.Node != "" || !mayHurry(of) || time.Since(w.looked[of.Name]) < lookAgain(of.Order.Failures) {
			continue
		}
		if out = append(out, of); len(out) == mostLooks {
			w.last = of.Name
			return out
		}
	}
	w.last = ""
	return out
}

// lookAgain is the time between two looks at a host whose order has failed that many times: people who have just changed the DNS wait for it,
// and nobody does after some minutes.
func lookAgain(failures int) time.Duration { return min(misledFor(failures)/10, 30*time.Second) }

// ask has the authority say when it wants its certificates to be renewed (RFC 9773), where it does, and reports whether it has.
func (w *watch) ask(ctx context.Context) (news bool) {
	s := w.c.cfg.State()
	directory := directoryOf(s.Settings())
	if s.Settings().ACMEEmail == "" || s.Cluster().ACMEPause.Until() > fsm.Now() || w.vain.directory == directory && time.Since(w.vain.at) < askedInVain {
		return false
	}
	due := w.unadvised(s)
	if len(due) == 0 {
		return false
	}
	ca, err := authorityOf(s.Settings())
	if err != nil {
		return false
	}
	defer ca.close()
	for _, of := range due {
		if dir, err := ca.GetDirectory(ctx); err != nil || dir.RenewalInfo == "" || ctx.Err() != nil {
			w.vain = vain{directory, time.Now()}
			return news
		}
		next := advice{of: of.NotAfter, asked: time.Now()}
		leaf, err := leafOf(of.Chain)
		if err == nil {
			var info acme.RenewalInfo
			if info, err = ca.GetRenewalInfo(ctx, leaf); err == nil {
				next.renew, news = fsm.Time(info.SelectedTime.UnixMilli()), true
			}
		}
		w.mu.Lock()
		w.advised[of.Name] = next
		w.mu.Unlock()
		if err != nil && (ca.down.Load() || ca.wait.Load() > 0) { // the certificates' own times count
			w.vain = vain{directory, time.Now()}
			return news
		}
	}
	return news
}

// unadvised gives the certificates that the authority has not been asked about for some time.
func (w *watch) unadvised(s *fsm.State) []*fsm.Certificate {
	w.mu.Lock()
	defer w.mu.Unlock()
	var out []*fsm.Certificate
	for of := range s.Certificates() {
		if had := w.advised[of.Name]; !of.Own && of.Issued() && (had.of != of.NotAfter || time.Since(had.asked) >= adviceEvery) {
			out = append(out, of)
		}
	}
	return out
}
