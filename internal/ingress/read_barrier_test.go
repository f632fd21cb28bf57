package ingress

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"kontiki/fsm"
)

// A project that has just gone live is found through nodes that have not yet applied the change.
func TestAnUnknownHostIsLookedUpAgain(t *testing.T) {
	w := newWorld(t, "n1")
	n := w.nodes("n1")["n1"]
	asked := 0
	n.cfg.ReadBarrier = func(context.Context) error {
		asked++
		n.site.add(w.deploy("shop", fsm.PhaseActive, "n1"))
		return nil
	}
	if res := n.get(t, shop); res.StatusCode != http.StatusOK {
		t.Errorf("answered %s %s", res.Status, body(t, res))
	}
	if res := n.get(t, shop); res.StatusCode != http.StatusOK || asked != 1 {
		t.Errorf("a host that is known: %s, asked %d times", res.Status, asked)
	}
	n.cfg.ReadBarrier = func(context.Context) error { asked++; return errors.New("no leader") }
	if res := n.get(t, "nobody.example"); res.StatusCode != http.StatusNotFound || asked != 2 || n.Stats().Unknown != 1 {
		t.Errorf("a host that nobody knows: %s, asked %d times, %+v", res.Status, asked, n.Stats())
	}
}
