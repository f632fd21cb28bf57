package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// newFailoverLog returns a cluster whose project "db" on n1 fails over automatically, and has a snapshot with a copy on a node.
func newFailoverLog(t *testing.T, copyOn string) *fsmtest.Log {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, 3_600_000
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	ref := log.State().VolumeSnapshot("db", 1).Ref()
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: ref, Node: copyOn})
	return log
}

func TestFailoverTargetFetchesTheImageInAdvance(t *testing.T) {
	log := newFailoverLog(t, "n3")
	fetches := func() (nodes []string) {
		o := Observation{Now: log.State().LogTime + fsm.Time(standbyAfter.Milliseconds()), Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}}
		for _, b := range Plan(log.State(), o) {
			if o, ok := b.(fsm.RepairOrder); ok && o.Repair == fsm.RepairFetchImage {
				nodes = append(nodes, o.Node)
				log.Must(t, o)
				log.Must(t, fsm.RepairReport{ID: slices.Collect(log.State().PendingRepairs(o.Node))[0].ID, Node: o.Node, Attempt: 1})
			}
		}
		return nodes
	}
	first := fetches()
	log.Must(t, fsm.SnapshotCopy{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Node: "n2"})
	if again, plan := fetches(), log.State().PlanFailovers("n1")[0]; !slices.Equal(first, []string{"n3"}) || len(again) > 0 || plan.To != "n3" {
		t.Errorf("the image is copied to %v and then to %v, and the failover would use node %s", first, again, plan.To)
	}
}

func TestVolumeFailoverWaitsForTheLeaseOnTheLeadersClock(t *testing.T) {
	log := newFailoverLog(t, "n2")
	renew := func() {
		log.Must(t, fsm.LeaseRenew{Node: "n1", Projects: log.State().WantedLeases("n1"), Seen: log.State().Lease("n1").ModifyIndex})
	}

	var w Watch
	now, fenced := time.Now(), false
	// after lets time pass on the leader, and checks whether it starts a failover.
	after := func(d time.Duration, want bool) (start fsm.FailoverStart) {
		t.Helper()
		now = now.Add(d)
		o := w.Observe(log.State(), now)
		o.Silent, o.Fenced = map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": 0}, fenced
		for _, b := range Plan(log.State(), o) {
			if b, ok := b.(fsm.FailoverStart); ok {
				start = b
				start.ID = fsm.NewID()
			}
		}
		if (start.ID != "") != want {
			t.Fatalf("the leader starts %+v", start)
		}
		return start
	}
	const wait = time.Minute // the default lease plus the margin
	renew()
	after(0, false)
	after(wait-time.Second, false)
	renew()
	after(time.Second, false)
	after(wait, true)
	fenced = true // n1 was recovered as a cluster of its own
	after(wait, false)
	fenced = false

	w = Watch{} // a new leader starts over, however old the last renewal is
	after(time.Hour, false)
	after(wait-time.Second, false)
	start := after(time.Second, true)
	log.Must(t, start)
	after(time.Second, false)

	log.Must(t, fsm.FailoverReport{Project: "db", ID: start.ID, Error: "disk full"})
	if retry := after(time.Minute, true); retry.To == start.To {
		t.Errorf("the retry uses node %s again", retry.To)
	}
}

func TestALeaderThatHasJustBootedWaitsForSlowerNodes(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	log.Must(t, fsm.LeaseRenew{Node: "n2", Projects: map[string]fsm.Millis{"db": 45_000}})
	renewed := log.State().Lease("n2").RenewedAt.Std()
	for _, c := range []struct{ boot, after, want time.Duration }{
		{boot: -time.Minute, after: 2 * time.Minute, want: 2 * time.Minute},
		{boot: time.Minute, after: 2 * time.Minute},
		{boot: time.Minute, after: bootGrace - time.Second},
		{boot: time.Minute, after: bootGrace, want: bootGrace},
	} {
		w, elected := &Watch{booted: renewed.Add(c.boot)}, renewed.Add(90*time.Second)
		w.leaseSilence(log.State(), elected)
		if got := w.leaseSilence(log.State(), elected.Add(c.after))["n2"]; got != c.want {
			t.Errorf("%+v: the node has been silent for %s", c, got)
		}
	}
}
