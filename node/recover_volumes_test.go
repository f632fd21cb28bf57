package node

import (
	"fmt"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// liveOnN2 returns the log of a two-node cluster in which project shop runs an image on n2.
func liveOnN2(t *testing.T, level fsm.Level, spec fsm.Spec) *fsmtest.Log {
	t.Helper()
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: level}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	log.DeployImage(t, "shop", "n2", spec)
	return log
}

func TestRecoverReportsLostVolumesAtEveryLevel(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level6, fsm.Level7, fsm.Level8} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			spec := fsm.DefaultSpec()
			plain := liveOnN2(t, level, spec)
			plain.Must(t, recoveryCommands(plain.State(), "n1")...)
			if got := plain.State().Level(); got != level {
				t.Errorf("a recovery that loses no volume raised the level to %d", got)
			}

			spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
			log := liveOnN2(t, level, spec)
			log.Must(t, recoveryCommands(log.State(), "n1")...)
			s := log.State()
			if _, err := s.SelectMissing("shop", "data", "n2"); err != nil {
				t.Errorf("the volume is not reported as missing: %v", err)
			}
			if s.CheckVolumePlacement(s.ActiveOf(s.Project("shop")), "n1") == nil {
				t.Error("the service may start on n1 with an empty volume")
			}
		})
	}
}
