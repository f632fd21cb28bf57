package reconcile

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/disk"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// sizedProjects returns a cluster whose node n1 has a project with automatic failover for each of the sizes.
func sizedProjects(t *testing.T, gib ...int64) *fsmtest.Log {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, 300_000
	for i, size := range gib {
		name := fmt.Sprintf("p%02d", i)
		log.DeployImage(t, name, "n1", spec)
		log.Must(t, fsm.SnapshotCreate{Project: name})
		ref := log.State().VolumeSnapshot(name, 1).Ref()
		log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64), Sizes: map[string]int64{"data": size << 30}}, fsm.SnapshotCopy{Ref: ref, Node: "n2"}, fsm.SnapshotCopy{Ref: ref, Node: "n3"})
	}
	log.Must(t, fsm.LeaseRenew{Node: "n1", Projects: log.State().WantedLeases("n1"), Seen: log.State().Lease("n1").ModifyIndex})
	return log
}

// startFailovers runs a pass in which n1 is silent, and the other nodes have the given GiB free.
func startFailovers(t *testing.T, log *fsmtest.Log, w *Watch, now time.Time, n2, n3 int64) (out []fsm.FailoverStart) {
	o := w.Observe(log.State(), now)
	o.Silent = map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": 0}
	o.Hosts = map[string]placement.Host{"n2": {Disk: inventory.Disk{Free: n2 << 30, Total: 1000 << 30}}, "n3": {Disk: inventory.Disk{Free: n3 << 30, Total: 1000 << 30}}}
	for _, b := range Plan(log.State(), o) {
		if b, ok := b.(fsm.FailoverStart); ok {
			b.ID = fsm.NewID()
			log.Must(t, b)
			out = append(out, b)
		}
	}
	return out
}

func TestAFailoverThatFitsNowhereWaitsForSpace(t *testing.T) {
	log, w, now := sizedProjects(t, 300), new(Watch), time.Now()
	startFailovers(t, log, w, now, 200, 200)
	var to []string
	for i := range 8 {
		for _, b := range startFailovers(t, log, w, now.Add(time.Duration(i+2)*time.Hour), 200, 200) {
			to = append(to, b.To)
			failFailover(t, log, b, disk.ErrReserve.Error())
		}
	}
	if len(to) != 1 {
		t.Fatalf("300 GiB is sent to nodes with 200 GiB free: %v", to)
	}
	free := map[string]int64{"n2": 200, "n3": 200}
	free[to[0]] = 400
	if got := startFailovers(t, log, w, now.Add(24*time.Hour), free["n2"], free["n3"]); len(got) != 1 || got[0].To != to[0] {
		t.Errorf("once %s has space, the failovers are %+v", to[0], got)
	}
}

func TestFailoversShareTheFreeSpace(t *testing.T) {
	sizes := []int64{300}
	for range 16 {
		sizes = append(sizes, 10)
	}
	log, w, now := sizedProjects(t, sizes...), new(Watch), time.Now()
	startFailovers(t, log, w, now, 330, 250)
	sum, n := map[string]int64{}, 0
	for _, b := range startFailovers(t, log, w, now.Add(2*time.Minute), 330, 250) {
		sum[b.To] += log.State().VolumeSnapshot(b.Project, 1).Sizes["data"] >> 30
		n++
	}
	if n != len(sizes) || sum["n2"] > 330 || sum["n3"] > 250 {
		t.Errorf("%d failovers start in one pass; GiB by target %v; free: n2 330, n3 250", n, sum)
	}
}

func TestAFailoverThatFailsForAnotherReasonIsRetriedOnEveryNode(t *testing.T) {
	for _, n2 := range []int64{200, 400} { // compressed data may fit although its size says otherwise
		log, w, now := sizedProjects(t, 300), new(Watch), time.Now()
		startFailovers(t, log, w, now, n2, 200)
		attempts := map[string]int{}
		for i := range 4 {
			for _, b := range startFailovers(t, log, w, now.Add(time.Duration(i+2)*time.Hour), n2, 200) {
				attempts[b.To]++
				failFailover(t, log, b, "Docker did not respond")
			}
		}
		if attempts["n2"] != 2 || attempts["n3"] != 2 {
			t.Errorf("with %d GiB free on n2, the attempts are %v", n2, attempts)
		}
	}
}

func TestAFailoverThatDoesNotStartReservesNoSpace(t *testing.T) {
	log, w, now := sizedProjects(t, 300, 150), new(Watch), time.Now()
	startFailovers(t, log, w, now, 200, 100)
	for _, b := range startFailovers(t, log, w, now.Add(2*time.Hour), 200, 100) {
		failFailover(t, log, b, "not enough disk space")
	}
	if got := startFailovers(t, log, w, now.Add(3*time.Hour), 200, 100); len(got) != 1 || got[0].Project != "p01" || got[0].To != "n2" {
		t.Errorf("the failovers are %+v, want only that of p01 to n2", got)
	}
}

func failFailover(t *testing.T, log *fsmtest.Log, b fsm.FailoverStart, message string) {
	report := fsm.NewCommand(fsm.FailoverReport{Project: b.Project, ID: b.ID, Error: message}, "test")
	report.Time += 120_000 // the lease has expired
	if r := log.Append(report)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
}
