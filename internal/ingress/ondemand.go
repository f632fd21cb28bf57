package ingress

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

const (
	startPause    = 2 * time.Second  // between two start requests of this node for one release
	startLimit    = 5 * time.Second  // for a start request to be committed
	startPatience = 30 * time.Second // for a started release to answer
	mostStarts    = 64               // start requests in the queue; users' requests that wait repeat theirs
	useLook       = time.Second      // between two looks at which releases are in use
)

// starts has this node's start requests for releases on demand, and which of them are in use. It is safe for concurrent use.
type starts struct {
	asked chan string // deployments, for Run

	mu        sync.Mutex
	requested map[string]time.Time // deployment → its last start request
	used      map[string]int       // deployment → users' requests under way
}

func newStarts() *starts {
	return &starts{asked: make(chan string, mostStarts), requested: map[string]time.Time{}, used: map[string]int{}}
}

// request queues a start request for a release, unless there was one within the pause.
func (w *starts) request(deployment string, pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requestLocked(deployment, pause)
}

func (w *starts) requestLocked(deployment string, pause time.Duration) {
	now := time.Now()
	if at, ok := w.requested[deployment]; ok && now.Sub(at) < pause {
		return
	}
	select {
	case w.asked <- deployment:
		w.requested[deployment] = now
	default:
	}
}

// use counts a user's request until done is called. The release runs on while one is under way, however long that takes.
func (w *starts) use(deployment string) (done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used[deployment]++
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.used[deployment]--; w.used[deployment] == 0 {
			delete(w.used, deployment)
		}
	}
}

// renew repeats the start requests for releases in use, and forgets old ones.
func (w *starts) renew(pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for deployment := range w.used {
		w.requestLocked(deployment, pause)
	}
	for deployment, at := range w.requested {
		if time.Since(at) > 2*pause {
			delete(w.requested, deployment)
		}
	}
}

// renewal is the pause between start requests for a release in use: a quarter of the time after which it would stop.
func (g *Ingress) renewal() time.Duration {
	return max(startPause, g.cfg.States.State().Settings().WantedIdle.Std()/4)
}

// Run starts releases on demand and keeps them running while they are in use, until ctx ends.
func (g *Ingress) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := time.NewTicker(useLook)
	defer tick.Stop()
	for {
		select {
		case deployment := <-g.starts.asked:
			wg.Go(func() { g.start(ctx, deployment) })
		case <-tick.C:
			g.starts.renew(g.renewal())
		case <-ctx.Done():
			return
		}
	}
}

// start commits a start request. When that fails, users' requests that wait repeat it.
func (g *Ingress) start(ctx context.Context, deployment string) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	err := fault.Point("ingress.want.before")
	if err == nil {
		err = g.cfg.Start(ctx, deployment)
	}
	if err == nil {
		err = fault.Point("ingress.want.after")
	}
	if err != nil {
		g.cfg.Logger.Info("the leader does not know of a request for a stopped release", "deployment", deployment, "node", g.cfg.NodeID, "error", err)
	}
}

// notStarted is the answer for a release on demand that nobody serves.
type notStarted struct{ answer *errs.Error }

func (e notStarted) Error() string { return e.answer.Error() }

// awaitStart waits until a release on demand serves, and repeats the start request until then. It gives other routes back.
func (g *Ingress) awaitStart(r *http.Request, route Route, changed <-chan struct{}) (Route, <-chan struct{}, error) {
	if !route.OnDemand || len(route.Instances) > 0 {
		return route, changed, nil
	}
	limit, again := time.NewTimer(g.await), time.NewTicker(startPause)
	defer limit.Stop()
	defer again.Stop()
	for {
		changed = g.cfg.States.Changed()
		s := g.cfg.States.State()
		now, ok := Resolve(s, r.Host)
		if !ok { // retention has taken it, or the project is gone
			return route, nil, notStarted{nowhere(r.Host, now)}
		}
		if len(now.Instances) > 0 {
			return now, changed, nil
		}
		d := s.Deployment(now.Deployment)
		if err := s.CheckOnDemand(d); err != nil {
			return now, nil, notStarted{errs.From(err)}
		}
		if !d.OnDemand() {
			g.starts.request(d.ID, startPause)
		}
		select {
		case <-changed:
		case <-again.C:
		case <-limit.C:
			return now, nil, notStarted{errs.New(errs.Unavailable, "release %d of project %q is starting and does not answer yet", d.Number, d.Project).
				WithHint("try again in a moment")}
		case <-r.Context().Done():
			return now, nil, gone(r)
		}
	}
}

// wasNotStarted gives the answer that such an error is, nil for others.
func wasNotStarted(err error) *errs.Error {
	var e notStarted
	if errors.As(err, &e) {
		return e.answer
	}
	return nil
}
