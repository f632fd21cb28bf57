package ingress

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

// With on_demand=off, a request for a replaced deployment is rejected with that reason and starts nothing.
func TestNothingIsStartedWhenDisabled(t *testing.T) {
	w, n, d, old := onDemandWorld(t)
	off := w.fsm.State().Settings()
	off.OnDemand = "off"
	w.apply(fsm.SettingsPut{From: w.fsm.State().Cluster().ModifyIndex, Settings: off})
	if status, text := refused(t, n["n1"].get(t, oldShop)); status != http.StatusNotFound || !strings.Contains(text, "on demand") {
		t.Errorf("answered %d, %s", status, text)
	}
	if d.count() != 0 || w.fsm.State().Deployment(old).OnDemand() {
		t.Errorf("it was said %d times", d.count())
	}
	if got := body(t, n["n1"].get(t, shop)); got == old || got == "" {
		t.Errorf("the project is served by %q", got)
	}
}

// At most two replaced deployments of a project run at a time. A request for a third is rejected with that reason, and
// the two keep running.
func TestConcurrentStartsAreLimited(t *testing.T) {
	w, n, d, old := onDemandWorld(t)
	second := w.fsm.State().Project("shop").Active
	third := w.image("shop")
	w.image("shop")
	for _, id := range []string{old, second} {
		w.apply(fsm.ReleaseWanted{ID: id})
		w.place(id, "n1")
	}
	res := n["n1"].get(t, "d3--"+shop)
	if status, text := refused(t, res); status != http.StatusServiceUnavailable || !strings.Contains(text, "the limit of 2 on-demand deployments") || res.Header.Get("Retry-After") == "" {
		t.Errorf("answered %d, %s", status, text)
	}
	d.mu.Lock()
	if slices.Contains(d.requested, third) {
		t.Error("it was said to be wanted")
	}
	d.mu.Unlock()
	for i, id := range []string{old, second} {
		if got := body(t, n["n1"].get(t, fmt.Sprintf("d%d--%s", i+1, shop))); got != id {
			t.Errorf("answered %q, want %q", got, id)
		}
	}
}
