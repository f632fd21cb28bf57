package snapshotter

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestScheduleAndCopies(t *testing.T) {
	const minute = 60_000
	nodes := []fsm.Node{{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, {ID: "n2", ClusterAddr: "n2:1"}, {ID: "n3", ClusterAddr: "n3:1"}, {ID: "n4", ClusterAddr: "n4:1"}}
	log := fsmtest.New(t, fsm.DefaultSettings(), nodes...)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	for _, n := range nodes[1:] {
		log.Must(t, fsm.NodeStatus{ID: n.ID, State: fsm.NodeReady})
	}
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every = []fsm.Volume{{Name: "data", Path: "/data"}}, 60*minute
	log.DeployImage(t, "db", "n1", spec)
	want := func(node string, after fsm.Time, want bool) {
		t.Helper()
		if s := log.State(); due(s, s.Project("db"), node, s.LogTime+after) != want {
			t.Errorf("due on %s after %d minutes is not %t", node, after/minute, want)
		}
	}
	want("n1", 0, true)
	want("n2", 0, false)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	want("n1", 120*minute, false)
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Error: "disk full"})
	want("n1", 5*minute, false)
	want("n1", 10*minute, true)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 2).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	want("n1", 30*minute, false)
	want("n1", 60*minute, true)

	var holders []string
	for _, n := range nodes {
		if assigned(log.State(), log.State().VolumeSnapshot("db", 2), n.ID) {
			holders = append(holders, n.ID)
		}
	}
	if len(holders) != 3 || holders[0] != "n1" {
		t.Errorf("the snapshot is assigned to %v", holders)
	}
}
