package docker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"
)

// place caches the endpoint of a server or an application.
type place struct {
	url    atomic.Pointer[string]
	stale  atomic.Bool   // the last lookup is out of date
	turn   chan struct{} // held during a lookup; guards the fields below
	asked  time.Time
	failed error
}

// endpoint returns the URL, or "" if it is unknown.
func (p *place) endpoint() string {
	if u := p.url.Load(); u != nil {
		return *u
	}
	return ""
}

func (p *place) set(endpoint string) { p.url.Store(&endpoint) }

// forget clears the endpoint and forces the next lookup, regardless of the rate limit.
func (p *place) forget() {
	p.stale.Store(true)
	p.set("")
}

// locate looks up the part's endpoint in the engine. It reuses a very recent result.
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
		return "", err // the client disconnected, which is not an engine failure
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
	place.url.CompareAndSwap(before, &endpoint) // the container's creator may have set a newer endpoint
	return place.endpoint(), nil
}
