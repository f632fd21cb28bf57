package ingress

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/ingress/rules"
)

const (
	maxTries   = 3               // maximum number of replicas tried per request
	patience   = time.Second     // wait before a silent node is pinged, and timeout of the ping
	suspectFor = 3 * time.Second // how long a failed replica is tried last
	mostLag    = time.Second     // maximum wait for the log entry that moved a deployment
)

// States provides the committed state; *fsm.FSM implements it.
type States interface {
	State() *fsm.State
	// Changed returns a channel that is closed when the next entry has been applied.
	Changed() <-chan struct{}
}

// Local serves the deployments on this node.
type Local interface {
	// ServeRelease serves the request from exactly that deployment. It returns an error only if it has written nothing,
	// for example because the deployment or its server is missing. If an application may have received the request, the
	// error or one that it wraps has a Sent method that returns true, and after a timeout also a Slow method. Kontiki-*
	// request headers never come from the client.
	ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error
}

// Peers reaches the other nodes.
type Peers interface {
	// Peer returns the base URL of a node's peer listener, which serves its RelayHandler, and a mutually authenticated
	// transport. It returns false for an unknown node. Only the URL's scheme, user and host are used. The transport
	// should keep connections alive and disable compression.
	Peer(node string) (baseURL string, rt http.RoundTripper, ok bool)
}

// Config configures an Ingress. The fields up to Start are required.
type Config struct {
	NodeID string
	States States
	Local  Local
	Peers  Peers
	// Start commits a request to start a deployment on demand, or to keep it running. An error means that it was
	// rejected or may not have been committed.
	Start func(ctx context.Context, deployment string) error
	// Renew is a read barrier: it returns once this node has applied everything that was committed before the call. It
	// fails if that cannot be determined, immediately if there is no leader. It must tolerate a flood of calls. If nil,
	// the local state is used as it is.
	Renew func(ctx context.Context) error
	// Trusted lists the networks of proxies whose X-Forwarded headers are trusted.
	Trusted []netip.Prefix
	// TLSPort returns this node's HTTPS port, or 0 for none. It may be nil.
	TLSPort func() int
	// Challenge responds to an ACME challenge and reports whether the request was one.
	Challenge func(w http.ResponseWriter, r *http.Request) bool
	// Vouch checks whether an unknown host is a customer domain of a project. It returns nil if the host is now routed,
	// and errs.NotFound if no project claims it. It must tolerate a flood of calls.
	Vouch func(ctx context.Context, host string) error
	// API handles requests for the api_domain host.
	API    http.Handler
	Logger *slog.Logger // slog.Default when nil
}

// Stats holds counters since the process started.
type Stats struct {
	Requests uint64 // client requests received
	Unknown  uint64 // requests for an unknown host
	Retries  uint64 // retries on another replica
	Failures uint64 // requests that no replica responded to
	Relayed  uint64 // requests served for other nodes
}

// Ingress routes user traffic on one node.
type Ingress struct {
	cfg      Config
	node     []string // this node's ID, as a header value
	secret   string   // known only to this process; authenticates health checks
	patience time.Duration
	lag      time.Duration
	await    time.Duration
	turn     atomic.Uint32
	suspects suspects
	starts   *starts
	here     traffic
	ways     peerRequests
	places   places
	rules    ruleCache

	requests, unknown, retries, failures, relayed atomic.Uint64
}

// New returns the node's ingress.
func New(cfg Config) *Ingress {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return &Ingress{cfg: cfg, node: []string{cfg.NodeID}, secret: rand.Text(), patience: patience, lag: mostLag, await: startPatience, starts: newStarts(),
		here: traffic{began: time.Now()}}
}

// Handler returns the handler for user traffic.
func (g *Ingress) Handler() http.Handler { return http.HandlerFunc(g.serve) }

// Stats returns the counters.
func (g *Ingress) Stats() Stats {
	return Stats{Requests: g.requests.Load(), Unknown: g.unknown.Load(), Retries: g.retries.Load(),
		Failures: g.failures.Load(), Relayed: g.relayed.Load()}
}

func (g *Ingress) serve(w http.ResponseWriter, r *http.Request) {
	g.requests.Add(1)
	g.here.under.Add(1)
	defer g.here.under.Add(-1)
	if r.Method == http.MethodConnect {
		refuse(w, r, errs.New(errs.MethodNotAllowed, "the method CONNECT is not supported"))
		return
	}
	if g.cfg.Challenge != nil && g.cfg.Challenge(w, r) {
		return
	}
	to, changed := g.placeOf(r)
	if !to.found && to.moved == "" {
		var err error
		if to, changed, err = g.seek(r, to); err != nil {
			g.unknown.Add(1)
			g.reject(w, r, errs.From(err))
			return
		}
	}
	if g.isProbe(r) {
		own := *to
		own.Instances, own.Ready, own.limits = []string{g.cfg.NodeID}, 1, fsm.EdgeLimits{}
		r = asked(r)
		g.dispatch(w, userRequest(r, senderOf(r, nil)), &own, nil, nil)
		return
	}
	g.here.user()
	by := senderOf(r, g.cfg.Trusted)
	if !to.found {
		g.redirectMoved(w, r, to.moved, by)
		return
	}
	if g.enforceHTTPS(w, r, to, by) {
		return
	}
	if to.api {
		g.cfg.API.ServeHTTP(w, r)
		return
	}
	g.admit(w, r, to, changed, by)
}

// seek retries the lookup of an unknown host: this node's state may be behind, or a project may claim the host on
// demand.
func (g *Ingress) seek(r *http.Request, to *place) (*place, <-chan struct{}, error) {
	again := func() bool { return g.cfg.Renew != nil && g.cfg.Renew(r.Context()) == nil }
	var changed <-chan struct{}
	look := func() bool {
		to, changed = g.placeOf(r)
		return to.found || to.moved != ""
	}
	if again() && look() {
		return to, changed, nil
	}
	if to.Project == "" && to.name != "" && g.cfg.Vouch != nil {
		err := g.cfg.Vouch(r.Context(), to.name)
		if err == nil && (look() || again() && look()) {
			return to, changed, nil
		}
		if err != nil && errs.CodeOf(err) != errs.NotFound {
			return to, changed, err
		}
	}
	return to, changed, noRouteError(r.Host, to.Route)
}

// admit applies the rules of the deployment and its project, and then dispatches the request.
func (g *Ingress) admit(w http.ResponseWriter, r *http.Request, to *place, changed <-chan struct{}, by sender) {
	conn, original, password := w, r, r.Header["Authorization"]
	w = coalesceWrites(w, r)
	if to.hsts != nil && by.scheme == schemeHTTPS {
		w = to.hsts.Headers(w, r)
	}
	r = userRequest(r, by)
	if to.closed != nil && rules.Closed(w, r, to.closed) {
		return
	}
	if to.rules != nil {
		user, _ := netip.ParseAddr(by.user) // an invalid address matches no allowed network
		if to.rules.Apply(w, r, by.host, user.Unmap()) {
			return
		}
	}
	if to.limits != (fsm.EdgeLimits{}) {
		if to.limits.Body > 0 && r.ContentLength > to.limits.Body {
			g.reject(w, r, limitError(errTooLarge, to.Route, to.limits))
			return
		}
		limited, release := bound(conn, r, to.limits)
		defer release()
		r = limited
	}
	defer duplex(conn, r)()
	if to.OnDemand {
		defer g.starts.use(to.Deployment)()
		if len(to.Instances) > 0 {
			g.starts.request(to.Deployment, g.renewal())
		}
	}
	if to.rules != nil {
		w = to.rules.Headers(w, r)
	}
	g.dispatch(w, r, to, changed, func(body *kept, next *place, changed <-chan struct{}) {
		if password != nil { // the previous deployment's rules may have removed it
			original.Header["Authorization"] = password
		}
		g.admit(conn, body.rewind(original), next, changed, by)
	})
}

// isProbe reports whether the request is this process's own health check, which must reach the local replica.
func (g *Ingress) isProbe(r *http.Request) bool {
	got := r.Header.Get(headerProbe)
	return got != "" && subtle.ConstantTimeCompare([]byte(got), []byte(g.secret)) == 1
}

// dispatch sends the request to a replica. If the routed nodes no longer have the deployment, this node's state is
// behind: it waits for the new route and retries, unless changed is nil. admit, if not nil, applies the rules of the
// new deployment.
func (g *Ingress) dispatch(w http.ResponseWriter, r *http.Request, to *place, changed <-chan struct{},
	admit func(body *kept, next *place, changed <-chan struct{})) {
	body := keep(r)
	route, changed, err := g.awaitStart(r, to.Route, changed)
	if err == nil {
		err = g.try(w, r, route, body)
	}
	if err == nil {
		return
	}
	for limit := time.Now().Add(g.lag); changed != nil && body.replayable() && behind(r, err); {
		var moved bool
		if route, changed, moved = g.follow(r, route, changed, limit); !moved {
			break
		}
		if next, since := g.placeOf(r); admit != nil && next.found && !next.sameRules(to) {
			admit(body, next, since)
			return
		}
		g.retries.Add(1)
		if route, changed, err = g.awaitStart(r, route, changed); err == nil {
			err = g.try(w, r, route, body)
		}
	}
	if err != nil {
		g.fail(w, r, route, to.limits, err)
	}
}

// follow waits until the host's route changes, and returns the new route and the channel for the next change. It
// returns false at the time limit.
func (g *Ingress) follow(r *http.Request, was Route, changed <-chan struct{}, limit time.Time) (Route, <-chan struct{}, bool) {
	timer := time.NewTimer(time.Until(limit))
	defer timer.Stop()
	for {
		select {
		case <-changed:
		case <-timer.C:
			return was, nil, false
		case <-r.Context().Done():
			_ = gone(r) // the caller reports the earlier failure
			return was, nil, false
		}
		changed = g.cfg.States.Changed()
		now, ok := resolveRequest(g.cfg.States.State(), r)
		if !ok {
			return was, nil, false
		}
		if !now.sameDestination(was) {
			return now, changed, true
		}
	}
}

// behind reports whether a failed request is safe to retry and may succeed with a newer state.
func behind(r *http.Request, err error) bool {
	return (errors.Is(err, errNotHere) || errors.Is(err, errUnsent)) && (repeatable(r) || !errors.Is(err, errSent))
}

// try sends the request to the route's replicas in turn. If it returns an error, nothing was written.
func (g *Ingress) try(w http.ResponseWriter, r *http.Request, route Route, body *kept) error {
	var failures []error
	nodes, replicas := g.destinations(route)
	if len(nodes) == 0 {
		return errors.New("the route has no replicas")
	}
	for i, tries := 0, 0; i < len(nodes) && tries < maxTries; i++ {
		if tries++; tries > 1 {
			g.retries.Add(1)
		}
		last := tries == maxTries || i == len(nodes)-1
		if replicas != nil {
			route = *replicas[i]
		}
		err := g.attempt(w, body.rewind(r), attempt{Route: route, node: nodes[i], last: last})
		if err == nil {
			return nil
		}
		if r.Context().Err() != nil {
			return gone(r)
		}
		failures = append(failures, err)
		if errors.Is(err, errSent) && !repeatable(r) || !body.replayable() || wasSlow(err) != nil {
			break
		}
		if errors.Is(err, errUnsent) {
			tries--
		}
	}
	return errors.Join(failures...)
}

// repeatable reports whether the request is safe to send twice.
func repeatable(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return r.ContentLength == 0 && (r.Body == nil || r.Body == http.NoBody)
	}
	return false
}

// attempt is one try of a request on one node.
type attempt struct {
	Route
	node string
	last bool // whether no other node is left to try
}

// attempt serves the request from one node. If it returns an error, nothing was written.
func (g *Ingress) attempt(w http.ResponseWriter, r *http.Request, a attempt) error {
	if a.node != g.cfg.NodeID {
		way := g.ways.enter(a.node, a.last)
		if way == nil {
			return fmt.Errorf("node %q is shutting down: %w", a.node, errUnsent)
		}
		defer way.Add(-1)
	}
	who := suspect{node: a.node, deployment: a.Deployment}
	var err error
	if a.node == g.cfg.NodeID {
		switch err = g.serveLocal(w, r, a.Project, a.Deployment); {
		case err == nil:
		case wasSent(err):
			err = fmt.Errorf("%w: %w", errSent, err)
		case a.Drains:
			err = fmt.Errorf("%w: %w", errNotHere, err)
		}
	} else {
		if err = g.forward(w, r, a); !errors.Is(err, errNotHere) {
			who.deployment = ""
		}
	}
	if err != nil && wasSlow(err) == nil && !errors.Is(err, errTooLarge) && r.Context().Err() == nil {
		g.suspects.add(who, time.Now().Add(suspectFor))
	}
	return err
}

// serveLocal serves the request from the local replica. On error it restores the response headers.
func (g *Ingress) serveLocal(w http.ResponseWriter, r *http.Request, project, deployment string) error {
	h := w.Header()
	var before http.Header
	if len(h) > 0 {
		before = maps.Clone(h)
	}
	h[HeaderRelease], h[HeaderNode] = []string{deployment}, g.node
	err := g.cfg.Local.ServeRelease(w, r, project, deployment)
	if err != nil {
		clear(h)
		maps.Copy(h, before)
	}
	return err
}

// fail responds to a request that no replica served.
func (g *Ingress) fail(w http.ResponseWriter, r *http.Request, route Route, limits fsm.EdgeLimits, cause error) {
	if !errors.Is(cause, errTooLarge) {
		g.failures.Add(1)
	}
	if e := cmp.Or(wasNotStarted(cause), wasSlow(cause), limitError(cause, route, limits)); e != nil {
		g.reject(w, r, e)
		return
	}
	id := refuse(w, r, neutral(&errs.Error{Code: errs.Unavailable}))
	g.cfg.Logger.Warn("no replica responded", "project", route.Project, "deployment", route.Deployment,
		"node", g.cfg.NodeID, "instances", route.Instances, "request_id", id, "error", cause)
}
