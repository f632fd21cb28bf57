package reconcile

import (
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// A preview that a node serves but omits is polled again, like a live deployment. Nothing is retained about a removed
// preview.
func TestOmittedPreviewIsPolledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, fsm.DefaultSettings(), "n1")
		b := w.creation("d1", "blog", fsm.ReplicasAll)
		b.Preview = true
		b.Nodes = []string{"n1"}
		b.Source = fsm.Source{Type: fsm.SourceUpload, Digest: w.digest("d1.tar"), Size: 10, Format: "tar"}
		w.must(b)
		w.must(fsm.DeploymentStart{ID: w.id("d1"), Builder: "n1", Targets: []string{"n1"}})
		for d := w.deployment("d1"); d.Status == fsm.StatusRunning; d = w.deployment("d1") {
			if err := w.report("d1", "n1", nil); err != nil {
				t.Fatal(err)
			}
		}
		if d := w.deployment("d1"); d.Status != fsm.StatusPreview || !d.Serves("n1") {
			t.Fatalf("it is %s, served by %+v", d.Status, d.Instances)
		}
		l := NewLoop(Config{})
		for _, projects := range [][]string{nil, {"blog"}} {
			l.at = nil
			l.pollOmitted(w.f.State(), "n1", inventory.Report{Projects: projects}, time.Now())
			if len(l.at["n1"]) != 1 || l.at["n1"]["blog"].IsZero() {
				t.Errorf("asked for %v, it is asked for %v again", projects, l.at)
			}
		}
		l.own = map[string]uint64{w.id("d1"): 7, w.id("d2"): 8}
		l.unhealthy[InstanceID{"n1", w.id("d2")}] = 3
		l.prune(w.f.State())
		if len(l.own) != 1 || len(l.unhealthy) != 1 || l.unhealthy[InstanceID{"n1", w.id("d1")}] != 2 {
			t.Errorf("remembered are %v and %v", l.unhealthy, l.own)
		}
	})
}
