package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAReplicaWhoseNodeDiesDuringAMoveGetsNoEmptyReplacement(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log, spec := fsmtest.New(t, fsm.DefaultSettings(), nodes...), fsm.DefaultSpec()
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec.Replicas, spec.Container.Overlap, spec.Container.Volumes = 2, true, []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployReplicas(t, "db", spec, "n1", "n2")
	repair := func(nodes ...string) {
		for _, node := range nodes {
			for _, r := range slices.Collect(log.State().PendingRepairs(node)) {
				log.Must(t, fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Instance: fsm.Instance{Node: node}})
			}
		}
	}
	log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", From: "n1", To: "n3"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	for p := log.State().Project("db"); p.Restore.Phase != fsm.RestoreStopping; p = log.State().Project("db") {
		report := p.MoveReport()
		report.Finished = true
		log.Must(t, report)
	}
	repair("n1", "n2", "n3")
	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	repair("n2")
	for _, b := range Plan(log.State(), Observation{Now: log.State().LogTime, Silent: map[string]time.Duration{"n1": time.Hour, "n2": 0, "n3": 0}}) {
		if o, ok := b.(fsm.RepairOrder); ok && o.Repair == fsm.RepairPlace {
			t.Errorf("the leader orders %+v", o)
		}
	}
}
