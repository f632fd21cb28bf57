package containers

import (
	"context"
	"maps"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/daemon"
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

// absentFor is how long the cache of a part is kept after a lookup found no container for the part.
const absentFor = time.Minute

// absent reports whether the last lookup, more than absentFor ago, found no container.
func (p *endpointCache) absent() bool {
	select {
	case p.lookupLock <- struct{}{}:
		defer func() { <-p.lookupLock }()
		return p.endpoint() == "" && !p.lookedUpAt.IsZero() && time.Since(p.lookedUpAt) > absentFor
	default:
		return false
	}
}

// cacheOf returns the cache of a server or an application, creating it if necessary. It validates the project name.
func (sv *Supervisor) cacheOf(p daemon.Part) (*endpointCache, error) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if sv.endpoints[p] == nil {
		if err := fsm.CheckProjectName(p.Project); err != nil {
			return nil, err
		}
		maps.DeleteFunc(sv.endpoints, func(_ daemon.Part, cache *endpointCache) bool { return cache.absent() })
		sv.endpoints[p] = &endpointCache{lookupLock: make(chan struct{}, 1)}
	}
	return sv.endpoints[p], nil
}

// setEndpoint caches the part's endpoint. A container that belongs to no project has none.
func (sv *Supervisor) setEndpoint(p daemon.Part, endpoint string) {
	if cache, err := sv.cacheOf(p); err == nil {
		cache.set(endpoint)
	}
}

// DropEndpoint removes the cache of a part that no longer exists.
func (sv *Supervisor) DropEndpoint(p daemon.Part) {
	sv.finishers.forget(p)
	sv.setEndpoint(p, "") // for requests that already have the cache
	sv.mu.Lock()
	defer sv.mu.Unlock()
	delete(sv.endpoints, p)
}

// endpointPart returns the deployment's application, or the project's site server if deployment is "".
func endpointPart(project, deployment string) daemon.Part {
	if deployment == "" {
		return daemon.Server(project)
	}
	return daemon.App(project, deployment)
}

// Endpoint implements engine.Engine.
func (sv *Supervisor) Endpoint(ctx context.Context, project, deployment, stale string) (string, error) {
	p := endpointPart(project, deployment)
	cache, err := sv.cacheOf(p)
	if err != nil {
		return "", err
	}
	if cached := cache.endpoint(); cached != "" && cached != stale {
		return cached, nil
	}
	endpoint, err := sv.locate(ctx, p, cache)
	if err == nil && endpoint == "" {
		err = errs.New(errs.Unavailable, "%s is not running on node %q", p, sv.Config.NodeID)
	}
	return endpoint, err
}

// locate looks up the part's endpoint in the engine. It reuses a very recent result.
func (sv *Supervisor) locate(ctx context.Context, p daemon.Part, cache *endpointCache) (string, error) {
	if err := daemon.Acquire(ctx, cache.lookupLock); err != nil {
		return "", err
	}
	defer func() { <-cache.lookupLock }()
	if !cache.stale.Swap(false) && time.Since(cache.lookedUpAt) < sv.Limits.Again {
		return cache.endpoint(), cache.failed
	}
	before, began := cache.url.Load(), time.Now()
	found, err := sv.ContainersOf(ctx, p)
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
		serves := c.State == container.StateRunning || c.State == container.StatePaused && sv.volumes.PausedSince(p.Project, began)
		if u := endpointOf(c); u != "" && serves && (endpoint == "" || daemon.NameOf(c) == sv.ContainerName(p)) {
			endpoint = u
		}
	}
	// Do not overwrite a newer endpoint that was set during the lookup, when a container was created.
	cache.url.CompareAndSwap(before, &endpoint)
	return cache.endpoint(), nil
}

// endpointOf returns the URL of a container from its list entry. The container publishes at most one port.
func endpointOf(c container.Summary) string {
	for _, p := range c.Ports {
		if p.PublicPort != 0 {
			return "http://" + net.JoinHostPort(p.IP, strconv.Itoa(int(p.PublicPort)))
		}
	}
	return daemon.HostEndpoint(c.Labels, c.HostConfig.NetworkMode)
}
