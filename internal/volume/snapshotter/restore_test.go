package snapshotter

import (
	"context"
	"strings"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// busyEngine calls a function when it is asked whether volumes are in use.
type busyEngine struct {
	Engine
	asked func(context.Context)
}

func (e busyEngine) VolumesBusy(ctx context.Context, _ string, _ []string) (bool, error) {
	e.asked(ctx)
	return false, context.Canceled
}

func TestDeletingAProjectCancelsItsRestore(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)},
		fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1}, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying})
	canceled := false
	m := &Snapshotter{Node: "n1", Replica: log.FSM, Propose: log.Propose, Engine: busyEngine{asked: func(ctx context.Context) {
		log.Must(t, fsm.ProjectDelete{Name: "db"})
		log.DeployImage(t, "db", "n1", spec)
		select {
		case <-ctx.Done():
			canceled = true
		case <-time.After(time.Minute):
		}
	}}}
	if s := log.State(); m.restore(t.Context(), s, s.Project("db")) != nil || !canceled {
		t.Error("the restore continued with the volumes of a new project")
	}
}
