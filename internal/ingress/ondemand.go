package ingress

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

const (
	startPause    = 2 * time.Second  // minimum interval between this node's start requests for one deployment
	startLimit    = 5 * time.Second  // timeout for committing a start request
	startTimeout  = 30 * time.Second // how long a request waits for a deployment to start
	mostStarts    = 64               // size of the start request queue; if a start request is dropped, waiting HTTP requests repeat it
	renewInterval = time.Second      // how often to check whether the deployments in use need another start request to keep running
)

// starts tracks this node's start requests for on-demand deployments, and which of them are in use. It is safe for
// concurrent use.
type starts struct {
	toStart chan string // deployments that Run should start

	mu        sync.Mutex
	requested map[string]time.Time // time of the last start request, by deployment
	used      map[string]int       // number of in-flight requests, by deployment
}

func newStarts() *starts {
	return &starts{toStart: make(chan string, mostStarts), requested: map[string]time.Time{}, used: map[string]int{}}
}

// request queues a start request for a deployment, unless the previous start request was less than pause ago.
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
	case w.toStart <- deployment:
		w.requested[deployment] = now
	default:
	}
}

// use counts a request as in flight until done is called. A deployment keeps running while it has requests in flight.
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

// renew repeats the start requests for deployments in use, and forgets old requests.
func (w *starts) renew(pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for deployment := range w.used {
		w.requestLocked(deployment, pause)
	}
	maps.DeleteFunc(w.requested, func(_ string, at time.Time) bool { return time.Since(at) > 2*pause })
}

// renewal returns the interval between start requests for a deployment in use: a quarter of its idle timeout.
func (g *Ingress) renewal() time.Duration {
	return max(startPause, g.cfg.States.State().Settings().WantedIdle.Std()/4)
}

// Run starts deployments on demand and keeps them running while they are in use, until ctx ends.
func (g *Ingress) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := time.NewTicker(renewInterval)
	defer tick.Stop()
	for {
		select {
		case deployment := <-g.starts.toStart:
			wg.Go(func() { g.start(ctx, deployment) })
		case <-tick.C:
			g.starts.renew(g.renewal())
		case <-ctx.Done():
			return
		}
	}
}

// start commits a start request. If it fails, waiting requests repeat it.
func (g *Ingress) start(ctx context.Context, deployment string) {
	s := g.cfg.States.State()
	if d := s.Deployment(deployment); d == nil || s.CheckOnDemand(d) != nil {
		return // renew also lists deployments whose requests are about to be rejected
	}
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
		g.cfg.Logger.Info("cannot start an earlier deployment on demand", "deployment", deployment, "error", err)
	}
}

// notStarted is the error for an on-demand deployment that is not running.
type notStarted struct{ response *errs.Error }

func (e notStarted) Error() string { return e.response.Error() }

// awaitStart waits until an on-demand deployment has a replica, repeating the start request meanwhile. Other routes are
// returned unchanged.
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
		if !ok { // the deployment was pruned or the project deleted
			return route, nil, notStarted{noRouteError(r.Host, now)}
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
			return now, nil, notStarted{errs.New(errs.Unavailable, "deployment #%d of project %q is starting and not ready yet", d.Number, d.Project).
				WithHint("try again in a moment")}
		case <-r.Context().Done():
			return now, nil, handleCancelled(r)
		}
	}
}

// wasNotStarted returns the response for a notStarted error, or nil for other errors.
func wasNotStarted(err error) *errs.Error {
	if e, ok := errors.AsType[notStarted](err); ok {
		return e.response
	}
	return nil
}
