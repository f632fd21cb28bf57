package ingress

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

// oneReplica returns the nodes n1 to n3 of a cluster at the given level, with a site on n2.
func oneReplica(t *testing.T, level fsm.Level) (w *world, n map[string]*node, deployment string) {
	w = newWorld(t, "n1", "n2", "n3")
	w.apply(fsm.ClusterLevel{Level: level})
	deployment = w.deploy("shop", fsm.PhaseActive, "n2")
	n = w.nodes("n1", "n2", "n3")
	n["n2"].site.add(deployment)
	n["n3"].site.add(deployment)
	return w, n, deployment
}

// heldRequest sends a request and returns once the node holds it.
func (n *node) heldRequest(t *testing.T, edit ...func(*http.Request)) <-chan *http.Response {
	response := make(chan *http.Response, 1)
	go func() { response <- n.get(t, shop, edit...) }()
	for n.outages.held.Load() == 0 {
		select {
		case res := <-response:
			t.Fatalf("the request was not held: %s", res.Status)
		case <-time.After(time.Millisecond):
		}
	}
	return response
}

func wantServedBy(t *testing.T, res *http.Response, node string) {
	t.Helper()
	if res.StatusCode != http.StatusOK || res.Header.Get(HeaderNode) != node {
		t.Errorf("got %s from node %q, want 200 from %s", res.Status, res.Header.Get(HeaderNode), node)
	}
}

func TestRequestIsHeldWhileItsNodeRestarts(t *testing.T) {
	t.Parallel()
	w, n, id := oneReplica(t, fsm.Level7) // nothing fails over
	var process atomic.Pointer[Ingress]
	process.Store(n["n2"].Ingress)
	port := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { process.Load().relay(w, r) }))
	defer port.Close()
	n["n1"].cfg.Peers.(*network).addrs["n2"] = port.Listener.Addr().String()

	n["n2"].Leave(t.Context())
	wantServedBy(t, n["n1"].get(t, shop), "n2") // a request that can be retried need not wait
	response := n["n1"].heldRequest(t, with("once"))
	restarted := newSite(id)
	process.Store(New(Config{NodeID: "n2", States: w.fsm, Local: restarted}))
	wantServedBy(t, <-response, "n2")
	if before, after := n["n2"].site.count(), restarted.count(); before != 1 || after != 1 {
		t.Errorf("%d requests arrived before the restart and %d after it, want 1 each", before, after)
	}
}

func TestRequestIsHeldUntilItsReplicaIsReplaced(t *testing.T) {
	w, n, id := oneReplica(t, fsm.Level8)
	n["n2"].peers.Close()
	response := n["n1"].heldRequest(t, with("once"))
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
	w.place(id, "n3")
	wantServedBy(t, <-response, "n3")
}

func TestRequestLeavesAFrozenNodeOnceItIsReplaced(t *testing.T) {
	t.Parallel()
	w, n, id := oneReplica(t, fsm.Level8)
	arrived := make(chan struct{})
	signal := sync.OnceFunc(func() { close(arrived) })
	n["n2"].site.handle = func(_ http.ResponseWriter, r *http.Request, _ string) {
		signal()
		<-r.Context().Done()
	}
	response := make(chan *http.Response)
	go func() { response <- n["n1"].get(t, shop) }()
	<-arrived
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
	w.place(id, "n3")
	wantServedBy(t, <-response, "n3")
}

func TestRequestIsNotHeld(t *testing.T) {
	for name, prepare := range map[string]func(*world, *node){
		"the outage has lasted too long": func(_ *world, n *node) {
			n.outages.update("n2", func(x *outage) { x.began, x.last = time.Now().Add(-failoverHold), time.Now() })
		},
		"the node is lost":           func(w *world, _ *node) { w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeLost, Reason: "test"}) },
		"too many requests are held": func(_ *world, n *node) { n.outages.held.Store(maxHeld) },
	} {
		w, n, _ := oneReplica(t, fsm.Level8)
		n["n2"].peers.Close()
		prepare(w, n["n1"])
		if res := n["n1"].get(t, shop); res.StatusCode != http.StatusServiceUnavailable || n["n1"].Stats().Retries != 0 {
			t.Errorf("%s: got %s after %d retries", name, res.Status, n["n1"].Stats().Retries)
		}
	}
}

// A request that breaks its own connection to a working node is sent once, even while that node is restarting.
func TestRequestThatMayHaveArrivedIsNotHeld(t *testing.T) {
	_, n, _ := oneReplica(t, fsm.Level8)
	n["n2"].site.handle = func(http.ResponseWriter, *http.Request, string) { panic(http.ErrAbortHandler) }
	n["n1"].pingTimeout = time.Minute // a slow ping would make the node count as unreachable
	n["n1"].outages.announce("n2")
	for i, edit := range []func(*http.Request){with("once"), func(*http.Request) {}} {
		if res := n["n1"].get(t, shop, edit); res.StatusCode != http.StatusServiceUnavailable || n["n2"].site.count() != i+1 {
			t.Errorf("request %d: got %s, and %d requests arrived", i+1, res.Status, n["n2"].site.count())
		}
	}
}

// A quiet project's first request may arrive when the new process already runs, but has not loaded its state.
func TestRequestIsHeldWhileARestartedNodeLoadsItsState(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "n1", "n2")
	id := w.deploy("shop", fsm.PhaseActive, "n2")
	n := w.nodes("n1", "n2")
	n["n1"].outages.announce("n2")
	response := n["n1"].heldRequest(t)
	n["n2"].site.add(id)
	wantServedBy(t, <-response, "n2")
}

// slowPeer is a node that counts its requests, and responds to them once release is closed.
type slowPeer struct {
	requests atomic.Int32
	release  chan struct{}
}

func (p *slowPeer) Peer(string) (string, http.RoundTripper, bool) { return "http://n2", p, true }

func (p *slowPeer) RoundTrip(*http.Request) (*http.Response, error) {
	p.requests.Add(1)
	<-p.release
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

func TestHeldRequestsShareAPing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		peer := &slowPeer{release: make(chan struct{})}
		g := New(Config{NodeID: "n1", Peers: peer})
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				if err := g.fetchStatus(t.Context(), "n2"); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		close(peer.release)
		wg.Wait()
		if got := peer.requests.Load(); got != 2 {
			t.Errorf("%d pings were sent, want one for the first caller and one for those that arrived meanwhile", got)
		}
	})
}

func TestUnreachablePeers(t *testing.T) {
	w, n, _ := oneReplica(t, fsm.Level7) // nothing fails over, so no request is held
	g := n["n1"]
	g.pingTimeout = time.Minute
	want := func(when, nodes string) {
		t.Helper()
		if got := strings.Join(g.UnreachablePeers(t.Context()), " "); got != nodes {
			t.Errorf("%s: got %q, want %q", when, got, nodes)
		}
	}
	age := func(node string, d time.Duration) {
		g.outages.update(node, func(x *outage) { x.began, x.last = x.began.Add(-d), x.last.Add(-d) })
	}
	g.cfg.Peers.(*network).addrs["n2"] = "127.0.0.1:0"
	g.get(t, shop)
	age("n2", longOutage)
	want("after one failure", "")
	g.get(t, shop)
	want("after repeated failures", "n2")

	g.outages.failed("n3", false)
	age("n3", longOutage)
	g.outages.failed("n3", false)
	want("n3 has recovered", "n2")

	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway, Reason: "test"})
	want("the node is down", "")
	w.apply(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady, Reason: "test"})
	age("n2", outageMemory+time.Second)
	want("without traffic", "")
}
