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
	"slices"
	"sync/atomic"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/ingress/rules"
)

const (
	maxTries   = 3               // instances a request is sent to at most
	patience   = time.Second     // wait for an answer before its node is asked whether it is there, and for that to be answered
	suspectFor = 3 * time.Second // whoever failed is tried last for so long
	mostLag    = time.Second     // wait for the entry that moved a release away from where it is not any more
)

// States gives views of the committed state; *fsm.FSM is one.
type States interface {
	State() *fsm.State
	// Changed gives a channel that is closed when the next entry has been applied.
	Changed() <-chan struct{}
}

// Local serves the releases of this node.
type Local interface {
	// ServeRelease answers the request with content of exactly that release. It returns an error only when it has
	// written nothing: the release, or its server, is not there. Where an application may have had the request all the same,
	// the error, or one that it wraps, has a method Sent that reports true; where it was too slow to answer, a method Slow too. The request's Kontiki-* headers are not the user's.
	ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error
}

// Peers reaches the other nodes.
type Peers interface {
	// Peer gives the base URL of a node's listener between nodes, where its RelayHandler is, and the transport for it,
	// which authenticates both ends; false when the node is not known. Scheme, user and host of the URL are used. The
	// transport should keep connections alive and leave compression alone.
	Peer(node string) (baseURL string, rt http.RoundTripper, ok bool)
}

// Config is what an Ingress needs; everything up to Start is required.
type Config struct {
	NodeID string
	States States
	Local  Local
	Peers  Peers
	// Start commits that a release is to run on demand, or to run on. The error says why that was refused, or that it is not
	// known to be committed.
	Start func(ctx context.Context, deployment string) error
	// Renew returns when the committed state is here that was committed when it was called, or with an error when nobody can say
	// what that is, at once when there is no leader. It stands a flood of calls. nil for taking the state as it is.
	Renew func(ctx context.Context) error
	// Trusted is where the proxies are whose X-Forwarded headers are trusted.
	Trusted []netip.Prefix
	// TLSPort gives the port at which this node serves users over TLS, 0 for none. May be nil.
	TLSPort func() int
	// Challenge answers a certificate authority that looks whether a host is the cluster's, and reports whether it has.
	Challenge func(w http.ResponseWriter, r *http.Request) bool
	// Vouch returns nil when a host that leads nowhere is one of a project's customers', and leads to it from now on; errs.NotFound when
	// nobody knows it. It stands a flood of calls.
	Vouch func(ctx context.Context, host string) error
	// API answers under the host of the setting api_domain.
	API    http.Handler
	Logger *slog.Logger // slog.Default when nil
}

// Stats counts since the start of the process.
type Stats struct {
	Requests uint64 // user requests taken
	Unknown  uint64 // of them, for a host that leads nowhere
	Retries  uint64 // times a request was sent to a further instance
	Failures uint64 // requests that no instance answered
	Relayed  uint64 // requests served for other nodes
}

// Ingress routes user traffic on one node.
type Ingress struct {
	cfg      Config
	node     []string // its ID, as the value of a header
	secret   string   // known to this process only: marks the health checks
	patience time.Duration
	lag      time.Duration
	await    time.Duration
	turn     atomic.Uint32
	suspects suspects
	starts   *starts
	here     presence
	ways     ways
	places   places
	rules    rulebook

	requests, unknown, retries, failures, relayed atomic.Uint64
}

// New makes the node's ingress.
func New(cfg Config) *Ingress {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	return &Ingress{cfg: cfg, node: []string{cfg.NodeID}, secret: rand.Text(), patience: patience, lag: mostLag, await: startPatience, starts: newStarts(),
		here: presence{began: time.Now()}}
}

// Handler is what listens for user traffic.
func (g *Ingress) Handler() http.Handler { return http.HandlerFunc(g.serve) }

// Stats gives the counters.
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
	to, changed := g.place(r.Host)
	if !to.found && to.moved == "" {
		var err error
		if to, changed, err = g.seek(r, to); err != nil {
			g.unknown.Add(1)
			refuse(w, r, errs.From(err))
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
		g.leadOn(w, r, to.moved, by)
		return
	}
	if g.insist(w, r, to, by) {
		return
	}
	if to.api {
		g.cfg.API.ServeHTTP(w, r)
		return
	}
	g.admit(w, r, to, changed, by)
}

// seek looks for a host that leads nowhere by what this node knows: it may lead somewhere since a moment ago, or a project may vouch for it.
func (g *Ingress) seek(r *http.Request, to *place) (*place, <-chan struct{}, error) {
	again := func() bool { return g.cfg.Renew != nil && g.cfg.Renew(r.Context()) == nil }
	var changed <-chan struct{}
	look := func() bool {
		to, changed = g.place(r.Host)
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
	return to, changed, nowhere(r.Host, to.Route)
}

// admit has a version answer a user's request, within the rules of the version and of its project.
func (g *Ingress) admit(w http.ResponseWriter, r *http.Request, to *place, changed <-chan struct{}, by sender) {
	conn, original, password := w, r, r.Header["Authorization"]
	w = together(w, r)
	if to.hsts != nil && by.scheme == schemeHTTPS {
		w = to.hsts.Headers(w, r)
	}
	r = userRequest(r, by)
	if to.closed != nil && rules.Closed(w, r, to.closed) {
		return
	}
	if to.rules != nil {
		user, _ := netip.ParseAddr(by.user) // of no address nobody is let in by it
		if to.rules.Answer(w, r, by.host, user.Unmap()) {
			return
		}
	}
	if to.limits != (fsm.EdgeLimits{}) {
		if to.limits.Body > 0 && r.ContentLength > to.limits.Body {
			refuse(w, r, wasBeyond(errTooLarge, to.Route, to.limits))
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
		if password != nil { // the rules of this version may have taken it
			original.Header["Authorization"] = password
		}
		g.admit(conn, body.again(original), next, changed, by)
	})
}

// isProbe reports whether the request is this process's own health check, which is for this node's instance only.
func (g *Ingress) isProbe(r *http.Request) bool {
	got := r.Header.Get(headerProbe)
	return got != "" && subtle.ConstantTimeCompare([]byte(got), []byte(g.secret)) == 1
}

// dispatch has one of the instances answer. When those that the route names say that they have the release no more, this
// node has not applied yet what moved it: the request follows as soon as it has. Without changed it does not. admit holds it to the rules of
// the version that it follows to, nil for none.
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
	for limit := time.Now().Add(g.lag); changed != nil && body.whole() && behind(r, err); {
		var moved bool
		if route, changed, moved = g.follow(r, route, changed, limit); !moved {
			break
		}
		if next, since := g.place(r.Host); admit != nil && next.found && !next.sameRules(to) {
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

// follow waits until the host leads elsewhere than the route, and gives the new one with the channel of what changes next;
// false when it does not within the limit.
func (g *Ingress) follow(r *http.Request, was Route, changed <-chan struct{}, limit time.Time) (Route, <-chan struct{}, bool) {
	timer := time.NewTimer(time.Until(limit))
	defer timer.Stop()
	for {
		select {
		case <-changed:
		case <-timer.C:
			return was, nil, false
		case <-r.Context().Done():
			_ = gone(r) // what failed before is answered
			return was, nil, false
		}
		changed = g.cfg.States.Changed()
		now, ok := Resolve(g.cfg.States.State(), r.Host)
		if !ok {
			return was, nil, false
		}
		if now.Deployment != was.Deployment || !slices.Equal(now.Instances, was.Instances) {
			return now, changed, true
		}
	}
}

// behind reports whether a request that nobody answered may find somebody once this node knows more, and may be sent again.
func behind(r *http.Request, err error) bool {
	return (errors.Is(err, errNotHere) || errors.Is(err, errUnsent)) && (repeatable(r) || !errors.Is(err, errSent))
}

// try has one of the route's instances answer; an error means that nothing was written.
func (g *Ingress) try(w http.ResponseWriter, r *http.Request, route Route, body *kept) error {
	var failures []error
	nodes := g.order(route)
	if len(nodes) == 0 {
		return errors.New("the route names no instance")
	}
	for i, tries := 0, 0; i < len(nodes) && tries < maxTries; i++ {
		if tries++; tries > 1 {
			g.retries.Add(1)
		}
		last := tries == maxTries || i == len(nodes)-1
		err := g.attempt(w, body.again(r), attempt{Route: route, node: nodes[i], last: last})
		if err == nil {
			return nil
		}
		if r.Context().Err() != nil {
			return gone(r)
		}
		failures = append(failures, err)
		if errors.Is(err, errSent) && !repeatable(r) || !body.whole() || wasSlow(err) != nil {
			break
		}
		if errors.Is(err, errUnsent) {
			tries--
		}
	}
	return errors.Join(failures...)
}

// repeatable reports whether the request can be sent twice without harm.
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
	last bool // no other one can be tried after it
}

// attempt answers through the node, or returns an error with nothing written.
func (g *Ingress) attempt(w http.ResponseWriter, r *http.Request, a attempt) error {
	if a.node != g.cfg.NodeID {
		way := g.ways.enter(a.node, a.last)
		if way == nil {
			return fmt.Errorf("node %q stops: %w", a.node, errUnsent)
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

// serveLocal answers with this node's instance. With an error the answer's headers are as they were before.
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

// fail answers a request that no instance answered.
func (g *Ingress) fail(w http.ResponseWriter, r *http.Request, route Route, limits fsm.EdgeLimits, cause error) {
	if !errors.Is(cause, errTooLarge) {
		g.failures.Add(1)
	}
	if e := cmp.Or(wasNotStarted(cause), wasSlow(cause), wasBeyond(cause, route, limits)); e != nil {
		refuse(w, r, e)
		return
	}
	e := errs.New(errs.Unavailable, "project %[2]q does not answer: none of its %[1]d instances does", len(route.Instances), route.Project).
		WithHint("try again in a moment")
	id := refuse(w, r, e)
	g.cfg.Logger.Warn("no instance answers", "project", route.Project, "deployment", route.Deployment,
		"node", g.cfg.NodeID, "instances", route.Instances, "request_id", id, "error", cause)
}
