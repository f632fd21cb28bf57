package reconcile

import (
	"fmt"
	"testing"
	"time"

	"kontiki/fsm"
)

// sweep commits a full pass and carries out its removals on n1. It passes nothing on to the next call, like a new leader.
func (w *world) sweep() {
	w.t.Helper()
	for _, b := range Plan(w.f.State(), Observation{Silent: map[string]time.Duration{"n1": 0}}) {
		w.must(b)
	}
	for _, r := range orders(w.f.State(), "n1") {
		w.must(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
	}
}

// unknownBlobs makes n1 report blobs that nothing refers to, with a full pass after each.
func (w *world) unknownBlobs(prefix string, count int) {
	w.t.Helper()
	for i := range count {
		w.must(fsm.BlobHeld{Digest: w.digest(fmt.Sprint(prefix, i)), Size: 1, Node: "n1"})
		w.sweep()
	}
}

func (w *world) wantBlobs(left, held int) {
	w.t.Helper()
	state, count := w.f.State(), 0
	for range state.Blobs() {
		count++
	}
	if got := state.Node("n1").Removals.Held; count != left || got != held {
		w.t.Fatalf("%d blobs are left and %d held, want %d and %d", count, got, left, held)
	}
}

// advanceLogTime appends entries with later times; each one moves the log's clock by a limited step.
func (w *world) advanceLogTime(d time.Duration) {
	for until := w.f.State().LogTime + fsm.Time(d.Milliseconds()); w.f.State().LogTime < until; {
		cmd := fsm.NewCommand(fsm.BlobHeld{Digest: w.digest("none"), Node: "n1", Gone: true}, "test")
		cmd.Time = until
		w.f.Append(cmd)
	}
}

func TestRemovalsThatArriveOneByOneReachTheLimit(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1")
	w.unknownBlobs("a", 8)
	w.wantBlobs(3, 3)

	w.advanceLogTime(removalWindow)
	w.sweep()
	w.wantBlobs(3, 3)

	w.must(fsm.RemovalsConfirm{Node: "n1", Count: 3})
	w.sweep()
	w.sweep()
	w.wantBlobs(0, 0)
}

func TestOldRemovalsDoNotCountAgainstTheLimit(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1")
	w.unknownBlobs("a", 5)
	w.advanceLogTime(removalWindow)
	w.unknownBlobs("b", 5)
	w.wantBlobs(0, 0)
}

// Nodes report abandoned uploads once an hour. Two reports that are each within the limit must not add up, even if the first was
// handled late, and even if the cluster was idle in between, so that the log's time lags behind.
func TestHourlyReportsOfAbandonedUploadsDoNotAddUp(t *testing.T) {
	const gap = 55 * time.Minute
	for name, idle := range map[string]bool{"busy": false, "idle": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, fsm.DefaultSettings(), "n1")
			w.unknownBlobs("a", 4)
			now := w.f.State().LogTime + fsm.Time(gap.Milliseconds())
			if !idle {
				w.advanceLogTime(gap)
			}
			for i := range 2 {
				w.must(fsm.BlobHeld{Digest: w.digest(fmt.Sprint("b", i)), Size: 1, Node: "n1"})
			}
			orders := Plan(w.f.State(), Observation{Now: now, Silent: map[string]time.Duration{"n1": 0}})
			if len(orders) != 2 || orders[0].Kind() != (fsm.RepairOrder{}).Kind() {
				t.Errorf("the pass orders %+v, want two removals", orders)
			}
		})
	}
}
