package placement

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

// withSnapshotOnN2 returns three nodes, and the project db with 60 GiB of data on n1.
func withSnapshotOnN2(t *testing.T) *fsmtest.Log {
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
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64), Sizes: map[string]int64{"data": 60 << 30}}, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
	return log
}

func TestARecoveryAvoidsTheNodeOnWhichItFailed(t *testing.T) {
	log := withSnapshotOnN2(t)
	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"},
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

func TestAFailoverPrefersDiskSpaceToACopy(t *testing.T) {
	log := withSnapshotOnN2(t)
	for free, want := range map[int64]string{30 << 30: "n3", 70 << 30: "n2"} {
		hosts := map[string]Host{"n2": {Disk: inventory.Disk{Free: free, Total: 100 << 30}}, "n3": {Disk: inventory.Disk{Free: 90 << 30, Total: 100 << 30}}}
		if f := New(log.State(), hosts).PlanFailover(log.State().Project("db"), "n1", "", 0); f.To != want {
			t.Errorf("with %d GiB free on n2, the target is %q (%v), want %s", free>>30, f.To, f.Refused, want)
		}
	}
}

func TestVolumesPreferTheirArchitecture(t *testing.T) {
	log := withSnapshotOnN2(t)
	for _, same := range []string{"n2", "n3"} {
		for _, id := range []string{"n1", "n2", "n3"} {
			platform := "linux/arm64"
			if id == "n1" || id == same {
				platform = "linux/amd64"
			}
			log.Must(t, fsm.NodeUpdate{ID: id, Engine: fsm.EngineDocker, Platform: platform})
		}
		move, err := New(log.State(), nil).PlanMove(fsm.MoveStart{Project: "db"})
		if f := New(log.State(), nil).PlanFailover(log.State().Project("db"), "n1", "", 0); err != nil || move.Node != same || f.To != same {
			t.Errorf("a move goes to %q (%v), and a failover to %q, want %s", move.Node, err, f.To, same)
		}
	}
}
