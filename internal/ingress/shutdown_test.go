package ingress

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

// A node stops once its traffic has moved elsewhere, immediately if it has none, and never while a request is in
// flight.
func TestShutdownWaitsForClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		local := newSite(w.deploy("shop", fsm.PhaseActive, "n1"))
		g := New(Config{NodeID: "n1", States: w.fsm, Local: local})
		took := func(wait func(context.Context)) time.Duration {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			began := time.Now()
			wait(ctx)
			return time.Since(began)
		}
		ask := func() {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.Host = shop
			g.Handler().ServeHTTP(httptest.NewRecorder(), r)
		}
		time.Sleep(time.Millisecond)
		if d := took(g.AwaitDeparture); d != 0 {
			t.Errorf("nobody is there, and it takes %s", d)
		}
		go func() {
			for range 5 {
				ask()
				time.Sleep(quietPeriod / 2)
			}
		}()
		synctest.Wait()
		if d := took(g.AwaitDeparture); d != 3*quietPeriod {
			t.Errorf("the last user comes after %s, and it takes %s", 2*quietPeriod, d)
		}
		local.mu.Lock()
		local.handle = func(http.ResponseWriter, *http.Request, string) { time.Sleep(time.Minute) }
		local.mu.Unlock()
		go ask()
		synctest.Wait()
		if d := took(g.Finish); d != 10*time.Second {
			t.Errorf("an answer is under way for a minute, and it takes %s", d)
		}
		time.Sleep(time.Minute)
		if d := took(g.Finish); d != 0 {
			t.Errorf("all is answered, and it takes %s", d)
		}
	})
}

// A node that knows that a peer is shutting down tries the other peers first.
func TestLeavingNodeIsTriedLast(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3")
	id := w.deploy("shop", fsm.PhaseActive, "n2", "n3")
	n := w.nodes("n1", "n2", "n3")
	n["n2"].site.add(id)
	n["n3"].site.add(id)
	n["n2"].Leave(t.Context())
	for range 6 {
		if res := n["n1"].get(t, shop, with("x")); res.StatusCode != http.StatusOK || res.Header.Get(HeaderNode) != "n3" {
			t.Errorf("answered %s by node %s", res.Status, res.Header.Get(HeaderNode))
		}
	}
}

func TestLeaveNotifiesAWorkingNodeThatIsMarkedAway(t *testing.T) {
	w := newWorld(t, "n1", "n2", "n3")
	n := w.nodes("n1", "n2", "n3")
	w.apply(fsm.NodeStatus{ID: "n3", State: fsm.NodeAway, Reason: "test"})
	n["n2"].pingTimeout = time.Minute
	n["n2"].Leave(t.Context())
	if !n["n3"].outages.update("n2", func(*outage) {}).restarting() {
		t.Error("n3 was not notified")
	}
}
