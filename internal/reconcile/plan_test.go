package reconcile

import (
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// A deployment that crashes its builder must not move from node to node until all have crashed.
func TestDeploymentThatCrashesEveryBuilderFails(t *testing.T) {
	settings := fsm.DefaultSettings()
	settings.MaxAttempts = 2
	nodes := []string{"n1", "n2", "n3", "n4"}
	w := newWorld(t, settings, nodes...)
	w.create("d1", "shop", 1, nodes...)
	w.must(fsm.DeploymentStart{ID: w.id("d1"), Builder: "n1", Targets: []string{"n1"}})
	lost := map[string]bool{}
	for range nodes {
		d := w.deployment("d1")
		if d.Status != fsm.StatusRunning {
			break
		}
		o := Observation{Silent: map[string]time.Duration{}, Scope: map[string]bool{}}
		lost[d.Builder] = true
		for _, n := range nodes {
			o.Silent[n] = 0
		}
		o.Silent[d.Builder] = time.Minute // the earlier builders are back
		for _, b := range Plan(w.f.State(), o) {
			w.must(b)
		}
	}
	d := w.deployment("d1")
	if d.Status != fsm.StatusFailed || d.Failure == nil || d.Failure.Code != errs.NodeLost || d.Failure.Hint == "" || len(lost) == len(nodes) {
		t.Errorf("after %v were lost it is %s in %s: %+v", lost, d.Status, d.Phase, d.Failure)
	}
}
