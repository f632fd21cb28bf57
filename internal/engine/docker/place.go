package docker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"
)

// place is where a server or an application is, as far as is known.
type place struct {
	url    atomic.Pointer[string]
	stale  atomic.Bool   // what the engine said last does not hold any more
	turn   chan struct{} // held while the engine is asked; guards what follows
	asked  time.Time
	failed error
}

// endpoint gives the URL, "" when it is not known.
func (p *place) endpoint() string {
	if u := p.url.Load(); u != nil {
		return *u
	}
	return ""
}

func (p *place) set(endpoint string) { p.url.Store(&endpoint) }

// forget has the engine asked again, however short ago it was.
func (p *place) forget() {
	p.stale.Store(true)
	p.set("")
}

// locate asks the engine where the part is; what was found a moment ago is not asked again.
func (e *Engine) locate(ctx context.Context, p part, t *tracked) (string, error) {
	place := &t.place
	if err := acquire(ctx, place.turn); err != nil {
		return "", err
	}
	defer func() { <-place.turn }()
	if !place.stale.Swap(false) && time.Since(place.asked) < e.limits.again {
		return place.endpoint(), place.failed
	}
	before := place.url.Load()
	found, err := e.list(ctx, p, "")
	if ctx.Err() != nil {
		return "", err // the user is gone, which says nothing of the engine
	}
	place.asked, place.failed = time.Now(), err
	if err != nil {
		return "", err
	}
	endpoint := ""
	for _, c := range found {
		if u := endpointOf(c); u != "" && c.State == container.StateRunning && (endpoint == "" || nameOf(c) == e.name(p)) {
			endpoint = u
		}
	}
	place.url.CompareAndSwap(before, &endpoint) // who made the container may know better by now
	return place.endpoint(), nil
}
