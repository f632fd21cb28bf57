package ingress

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/fsm"
)

// If all replicas for a request are on unreachable nodes, the request is held (delayed and retried) instead of
// rejected, provided that service is about to resume. That is the case if the node announced its shutdown and is
// probably restarting, or if the leader is starting a replacement. The time limits count from the start of the outage,
// so requests fail immediately during a long outage.
const (
	restartHold  = 20 * time.Second
	failoverHold = 10 * time.Second
	holdRetry    = 200 * time.Millisecond // minimum interval between the attempts of a held request
	holdSpread   = 2 * time.Millisecond   // jitter added for each held request, so that their retries do not overload a node that is starting
	maxHeld      = 1024                   // maximum number of held requests per node
	outageMemory = time.Minute            // how long an outage is remembered after its last failure
	longOutage   = 30 * time.Second       // how long requests to a node must fail before UnreachablePeers reports it
)

// errHold marks a failed request that is safe to retry and should be held.
var errHold = errors.New("waiting for the node to recover or be replaced")

// outages tracks the nodes that cannot be reached.
type outages struct {
	held  atomic.Int32 // number of held requests
	count atomic.Int32 // len(nodes); lets requests skip the lock when there are no outages
	mu    sync.Mutex
	nodes map[string]outage
}

type outage struct {
	began, last time.Time // times of the first and the latest failure; zero if there was none yet
	announced   time.Time // when the node announced its shutdown; zero if it did not
}

func (o outage) restarting() bool { return time.Since(o.announced) < outageMemory }

// update applies change to a node's outage record and returns the result. If the result is the zero value, the record
// is deleted.
func (o *outages) update(node string, change func(*outage)) outage {
	o.mu.Lock()
	defer o.mu.Unlock()
	x := o.nodes[node]
	if time.Since(x.last) > outageMemory {
		x.began, x.last = time.Time{}, time.Time{}
	}
	if !x.restarting() {
		x.announced = time.Time{}
	}
	if change(&x); x == (outage{}) {
		delete(o.nodes, node)
	} else {
		if o.nodes == nil {
			o.nodes = map[string]outage{}
		}
		o.nodes[node] = x
	}
	o.count.Store(int32(len(o.nodes)))
	return x
}

// announce records that a node is shutting down.
func (o *outages) announce(node string) {
	o.update(node, func(x *outage) { *x = outage{announced: time.Now()} })
}

// served records that a node has served a request, which ends its outage. A shutdown announcement is not cleared,
// because a node still serves requests while it is stopping.
func (o *outages) served(node string) {
	if o.count.Load() > 0 {
		o.update(node, func(x *outage) { x.began, x.last = time.Time{}, time.Time{} })
	}
}

// failed records a failed attempt and returns the node's outage. responded means that the node replied that it does not
// have the deployment, perhaps because it is still loading its state or starting its containers. Such a reply does not
// end an outage. It starts an outage only if the node has recently announced its shutdown.
func (o *outages) failed(node string, responded bool) outage {
	return o.update(node, func(x *outage) {
		switch {
		case x.began.IsZero() && (!responded || time.Since(x.announced) < restartHold):
			x.began, x.last = time.Now(), time.Now()
		case !responded:
			x.last = time.Now()
		}
	})
}

// lasting returns the nodes to which requests have failed for longOutage, and until recently.
func (o *outages) lasting() (nodes []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for node, x := range o.nodes {
		if x.last.Sub(x.began) >= longOutage && time.Since(x.last) <= outageMemory {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// mayHold records a failed attempt on another node, and reports whether the request should wait for that node or its
// replacement.
func (g *Ingress) mayHold(r *http.Request, a attempt, err error) bool {
	responded := errors.Is(err, errNotHere)
	if !responded && errors.Is(err, errSent) && !errors.Is(err, errUnresponsive) && (!repeatable(r) || a.last && g.fetchStatus(r.Context(), a.node) == nil) {
		return false // waiting would not help: the request cannot be retried, or it failed although the node is up
	}
	x := g.outages.failed(a.node, responded)
	if x.began.IsZero() || responded && errors.Is(err, errSent) {
		return false
	}
	s := g.cfg.States.State()
	if n := s.Node(a.node); n == nil || n.State == fsm.NodeLost {
		return false
	}
	lasted := time.Since(x.began)
	return x.restarting() && lasted < restartHold || lasted < failoverHold && s.FailsOver(s.Deployment(a.Deployment))
}

// hold waits until the request should be retried. It returns the request's current route and a channel that signals the
// next state change. It returns false if the request should fail instead.
func (g *Ingress) hold(r *http.Request, was Route, changed <-chan struct{}) (Route, <-chan struct{}, bool) {
	defer g.outages.held.Add(-1)
	held := g.outages.held.Add(1)
	if held > maxHeld {
		return was, nil, false
	}
	delay := holdRetry + rand.N(time.Duration(held)*holdSpread)
	if route, next, moved := g.follow(r, was, changed, time.Now().Add(delay)); moved {
		return route, next, true
	}
	changed = g.cfg.States.Changed()
	route, ok := resolveRequest(g.cfg.States.State(), r)
	if !ok || r.Context().Err() != nil {
		return was, nil, false
	}
	return route, changed, true
}

// replaced reports whether the leader has marked the node as unreachable, and another replica on a ready node can now
// serve the request.
func (g *Ingress) replaced(r *http.Request, node string) bool {
	if !g.unreachable(node) {
		return false
	}
	route, _ := resolveRequest(g.cfg.States.State(), r)
	ready := route.Ready
	for _, replica := range route.Replicas {
		ready += replica.Ready
	}
	return ready > 0
}
