package node

import (
	"cmp"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/ingress"
)

const (
	lookAgain  = 500 * time.Millisecond // minimum interval between endpoint lookups
	quietFor   = 300 * time.Millisecond // idle time after which an application is assumed to get no more requests
	quietLook  = 20 * time.Millisecond
	runsNotNow = "the application is not running on node %q"
)

// multiplexed adds cleartext HTTP/2 (h2c) to an engine. Requests to h2c containers bypass the engine's proxy but are
// counted in the same way, so a container that is being replaced can finish them.
type multiplexed struct {
	engine.Engine
	node   string
	speaks func(deployment string) fsm.Protocol
	h2c    *ingress.H2C

	mu   sync.Mutex
	apps map[string]*callee // by deployment
}

// callee tracks a container's endpoint and requests.
type callee struct {
	turn     chan struct{} // held during a lookup; guards the next four fields
	endpoint string        // URL; "" if unknown
	asked    time.Time
	failed   error // error of the last lookup
	as       int64 // value of changes at the last lookup

	changes atomic.Int64 // counts container events; each one invalidates the endpoint

	under int       // requests in flight; guarded by multiplexed.mu
	last  time.Time // when a request last started or ended; guarded by multiplexed.mu
}

func (n *Node) multiplex(e engine.Engine) engine.Engine {
	speaks := func(deployment string) fsm.Protocol {
		if d := n.fsm.State().Deployment(deployment); d != nil {
			return d.Spec.Edge.Protocol
		}
		return ""
	}
	return &multiplexed{Engine: e, node: n.ID(), speaks: speaks, h2c: ingress.NewH2C(n.cfg.Logger), apps: map[string]*callee{}}
}

// ServeContainer implements engine.Engine.
func (m *multiplexed) ServeContainer(w http.ResponseWriter, r *http.Request, project, deployment string, within time.Duration) error {
	if m.speaks(deployment) != fsm.ProtocolH2C {
		return m.Engine.ServeContainer(w, r, project, deployment, within)
	}
	c := m.count(deployment, 1)
	defer m.count(deployment, -1)
	endpoint, err := m.find(r.Context(), c, project, deployment, "")
	if err != nil {
		return err
	}
	err = m.h2c.Pass(w, r, endpoint, deployment, within)
	if err == nil || wasSent(err) {
		return err
	}
	if now, lookErr := m.find(r.Context(), c, project, deployment, endpoint); lookErr == nil && now != endpoint { // it restarted on another port
		return m.h2c.Pass(w, r, now, deployment, within)
	}
	return err
}

func wasSent(err error) bool {
	e, ok := err.(interface{ Sent() bool })
	return ok && e.Sent()
}

// count adds n to the deployment's requests in flight.
func (m *multiplexed) count(deployment string, n int) *callee {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.apps[deployment]
	if c == nil {
		c = &callee{turn: make(chan struct{}, 1)}
		m.apps[deployment] = c
	}
	c.under += n
	c.last = time.Now()
	return c
}

// find returns the container's endpoint. It queries the engine if the cached endpoint is missing, outdated or equal to
// wrong.
func (m *multiplexed) find(ctx context.Context, c *callee, project, deployment, wrong string) (string, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return "", errs.New(errs.Timeout, "look up the application's endpoint: %w", ctx.Err())
	}
	changes := c.changes.Load()
	if changes == c.as && c.endpoint != wrong && c.endpoint != "" {
		return c.endpoint, nil
	}
	if changes == c.as && time.Since(c.asked) < lookAgain {
		return "", cmp.Or(c.failed, error(errs.New(errs.Unavailable, runsNotNow, m.node)))
	}
	all, err := m.Containers(ctx, project)
	if ctx.Err() != nil {
		return "", ctx.Err() // the client disconnected; do not cache this as an engine failure
	}
	if c.asked, c.as, c.endpoint, c.failed = time.Now(), changes, "", err; err != nil {
		return "", err
	}
	for _, x := range all {
		if x.Deployment == deployment && x.Running && x.Endpoint != "" {
			c.endpoint = x.Endpoint
		}
	}
	if c.endpoint == "" {
		return "", errs.New(errs.Unavailable, runsNotNow, m.node)
	}
	return c.endpoint, nil
}

// Watch implements engine.Engine. Any container event invalidates the cached endpoint, because another container may
// have its port by now.
func (m *multiplexed) Watch(ctx context.Context, tell func(engine.Change)) {
	m.Engine.Watch(ctx, func(change engine.Change) {
		m.mu.Lock()
		for deployment, c := range m.apps {
			if change.All || change.Deployment == deployment {
				c.changes.Add(1)
			}
		}
		m.mu.Unlock()
		tell(change)
	})
}

// Busy implements engine.Engine.
func (m *multiplexed) Busy(project, deployment string) bool {
	m.mu.Lock()
	c := m.apps[deployment]
	busy := c != nil && c.under > 0
	m.mu.Unlock()
	return busy || m.Engine.Busy(project, deployment)
}

// StopContainer implements engine.Engine.
func (m *multiplexed) StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error {
	if err := m.awaitQuiet(ctx, deployment, grace); err != nil {
		return err
	}
	if err := m.Engine.StopContainer(ctx, project, deployment, grace); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.apps[deployment]; c != nil && c.under == 0 {
		delete(m.apps, deployment)
	}
	return nil
}

// awaitQuiet waits until the container has been idle for quietFor, or until grace has passed.
func (m *multiplexed) awaitQuiet(ctx context.Context, deployment string, grace time.Duration) error {
	limit, look := time.NewTimer(grace), time.NewTicker(quietLook)
	defer limit.Stop()
	defer look.Stop()
	for !m.quiet(deployment) {
		select {
		case <-look.C:
		case <-limit.C:
			return nil
		case <-ctx.Done():
			return errs.New(errs.Timeout, "wait for the requests of deployment %s: %w", deployment, ctx.Err())
		}
	}
	return nil
}

func (m *multiplexed) quiet(deployment string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.apps[deployment]
	return c == nil || c.under == 0 && time.Since(c.last) >= quietFor
}

// Close implements engine.Engine.
func (m *multiplexed) Close() error {
	m.h2c.Close()
	return m.Engine.Close()
}
