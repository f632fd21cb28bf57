package placement

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestARecoveryAvoidsTheNodeOnWhichItFailed(t *testing.T) {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	log, spec := fsmtest.New(t, fsm.DefaultSettings(), nodes...), fsm.DefaultSpec()
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	ref := log.State().VolumeSnapshot("db", 1).Ref()
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: ref, Node: "n2"},
		fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"},
		fsm.SnapshotsImport{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, Last: 1, Recover: true})
	for _, want := range []string{"n2", "n3"} {
		p, id := log.State().Project("db"), fsm.NewID()
		if got := New(log.State(), nil).RecoveryNode(p, p.Volumes[0]); got != want {
			t.Fatalf("the recovery uses node %q, want %s", got, want)
		}
		log.Must(t, fsm.RecoveryStart{ID: id, Project: "db", Volume: "data", Node: "n1", To: want},
			fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying, Error: "Docker is not responding"})
	}
}
