package docker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
)

// endpointCache caches the endpoint of a server or an application.
type endpointCache struct {
	url        atomic.Pointer[string]
	stale      atomic.Bool   // whether the cached endpoint is out of date
	lookupLock chan struct{} // held during a lookup; guards the fields below
	lookedUpAt time.Time
	failed     error
	direct     routeCache
}

// endpoint returns the URL, or "" if it is unknown.
func (p *endpointCache) endpoint() string {
	if u := p.url.Load(); u != nil {
		return *u
	}
	return ""
}

func (p *endpointCache) set(endpoint string) { p.url.Store(&endpoint) }

// forget clears the endpoint and forces the next lookup, regardless of the rate limit.
func (p *endpointCache) forget() {
	p.stale.Store(true)
	p.set("")
	p.direct.open.endDetached()
}

// endpointPart returns the deployment's application, or the project's site server if deployment is "".
func endpointPart(project, deployment string) part {
	if deployment == "" {
		return server(project)
	}
	return application(project, deployment)
}

// Endpoint implements engine.Engine.
func (e *Engine) Endpoint(ctx context.Context, project, deployment, stale string) (string, error) {
	p := endpointPart(project, deployment)
	t, err := e.tracked(p)
	if err != nil {
		return "", err
	}
	if cached := t.cached.endpoint(); cached != "" && cached != stale {
		return cached, nil
	}
	endpoint, err := e.locate(ctx, p, t)
	if err == nil && endpoint == "" {
		err = errs.New(errs.Unavailable, "%s is not running on node %q", p, e.cfg.NodeID)
	}
	return endpoint, err
}

// locate looks up the part's endpoint in the engine. It reuses a very recent result.
func (e *Engine) locate(ctx context.Context, p part, t *tracked) (string, error) {
	cache := &t.cached
	if err := acquire(ctx, cache.lookupLock); err != nil {
		return "", err
	}
	defer func() { <-cache.lookupLock }()
	if !cache.stale.Swap(false) && time.Since(cache.lookedUpAt) < e.limits.again {
		return cache.endpoint(), cache.failed
	}
	before, began := cache.url.Load(), time.Now()
	found, err := e.list(ctx, p, "")
	if ctx.Err() != nil {
		return "", err // the client disconnected, which is not an engine failure
	}
	cache.lookedUpAt, cache.failed = time.Now(), err
	if err != nil {
		return "", err
	}
	endpoint := ""
	for _, c := range found {
		// A container that is paused for a snapshot accepts connections, and responds when it resumes.
		serves := c.State == container.StateRunning || c.State == container.StatePaused && e.PausedSince(p.project, began)
		if u := endpointOf(c); u != "" && serves && (endpoint == "" || nameOf(c) == e.name(p)) {
			endpoint = u
		}
	}
	// Do not overwrite a newer endpoint that was set during the lookup, when a container was created.
	cache.url.CompareAndSwap(before, &endpoint)
	return cache.endpoint(), nil
}
