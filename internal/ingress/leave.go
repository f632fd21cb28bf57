package ingress

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kontiki/fsm"
)

const (
	calm     = time.Second           // without users, after which those who come through a load balancer have gone elsewhere
	lookOver = 10 * time.Millisecond // between two looks whether requests are under way
	// stopFor is how long nothing that others can answer is sent to a node that has said that it stops. A server that is shut down
	// leaves a connection open for 5 s that has carried nothing yet, or until it is cut off: what is sent on it then is lost.
	stopFor = 10 * time.Second
)

// presence is who is here: what a node has to know that is about to stop.
type presence struct {
	began time.Time
	asked atomic.Int64 // when the last user did, as a time.Duration since began; 0 for never
	under atomic.Int64 // requests that are being answered, also for other nodes
}

func (p *presence) user() { p.asked.Store(int64(time.Since(p.began))) }

// AwaitDeparture serves on until users have gone elsewhere, or ctx ends. It does not wait for answers that are under way.
func (g *Ingress) AwaitDeparture(ctx context.Context) {
	for {
		asked := time.Duration(g.here.asked.Load())
		left := asked + calm - time.Since(g.here.began)
		if asked == 0 || left <= 0 {
			return
		}
		select {
		case <-time.After(left):
		case <-ctx.Done():
			return
		}
	}
}

// Leave has the other nodes relay nothing more here that somebody else can answer. When it returns before ctx ends, they have had
// answers to what they had sent: the connections between us can be closed.
func (g *Ingress) Leave(ctx context.Context) {
	var wg sync.WaitGroup
	for n := range g.cfg.States.State().Nodes() {
		if n.ID == g.cfg.NodeID || n.State == fsm.NodeAway || n.State == fsm.NodeLost {
			continue
		}
		wg.Go(func() {
			if err := g.tell(ctx, n.ID, noteLeaves); err != nil {
				g.cfg.Logger.Debug("another node was not told that this one is stopping", "peer", n.ID, "error", err)
			}
		})
	}
	wg.Wait()
}

// Finish waits until no request is being answered, or ctx ends.
func (g *Ingress) Finish(ctx context.Context) {
	await(ctx, func() bool { return g.here.under.Load() == 0 })
}

// noted does what another node's ingress asks for.
func (g *Ingress) noted(ctx context.Context, node, note string) {
	if note == noteLeaves {
		g.suspects.add(suspect{node: node}, time.Now().Add(suspectFor))
		g.ways.close(ctx, node)
	}
}

// ways knows what is on its way to other nodes, and which of them are about to stop. A node that stops closes connections that
// look idle to it; a request that changes something and is sent on one at that moment is lost, for nobody can say that it was.
type ways struct {
	mu     sync.Mutex
	under  map[string]*atomic.Int64
	closed map[string]time.Time // until when
}

// enter counts a request that goes to the node, in what is given: one less when it is answered. It is nil when the node is about
// to stop, unless it is the last that could answer.
func (w *ways) enter(node string, last bool) *atomic.Int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if until, ok := w.closed[node]; ok && !last && time.Now().Before(until) {
		return nil
	}
	if w.under == nil {
		w.under = map[string]*atomic.Int64{}
	}
	if w.under[node] == nil {
		w.under[node] = new(atomic.Int64)
	}
	w.under[node].Add(1)
	return w.under[node]
}

// close lets nothing more go to the node until it can have stopped, and waits for what is on its way.
func (w *ways) close(ctx context.Context, node string) {
	if under := w.closeFor(node, time.Hour); under != nil {
		await(ctx, func() bool { return under.Load() == 0 })
	}
	w.closeFor(node, stopFor)
}

// closeFor gives the count of what is on its way, which takes in nothing that comes later.
func (w *ways) closeFor(node string, d time.Duration) *atomic.Int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed == nil {
		w.closed = map[string]time.Time{}
	}
	w.closed[node] = time.Now().Add(d)
	under := w.under[node]
	delete(w.under, node)
	return under
}

// await looks until done says so, or ctx ends.
func await(ctx context.Context, done func() bool) {
	tick := time.NewTicker(lookOver)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
