package snapshotter

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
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

// prunedStage is a stage that cannot be switched until it is staged again.
type prunedStage struct {
	Engine
	engine.StageWriter
	staged int
}

func (*prunedStage) RemoveVolumes(context.Context, string, func(engine.Volume) bool) error {
	return nil
}

func (p *prunedStage) Switch(context.Context, string, *fsm.Deployment, []string, []string) error {
	if p.staged == 0 {
		return errs.New(errs.NotFound, "the data is not staged")
	}
	return nil
}

func TestLostDataIsStagedAgain(t *testing.T) {
	log, p := withDefaultSchedule(t), new(prunedStage)
	w := &stageWriter{StageWriter: p, project: "db", m: &Snapshotter{Node: "n1", Replica: log.FSM, Engine: p}}
	for range 2 {
		if err := w.switchOrRestage(t.Context(), "root", nil, func() error { p.staged++; return nil }); err != nil || p.staged != 1 {
			t.Errorf("staged %d times: %v", p.staged, err)
		}
	}
}

// Write implements engine.StageWriter for a stage that has been removed.
func (p *prunedStage) Write(_ context.Context, _ string, source volume.Source) error {
	write, _ := source("")
	return write(io.Discard)
}

func TestARemovedStageIsNotMarkedAsComplete(t *testing.T) {
	w := &stageWriter{StageWriter: new(prunedStage)}
	if err := w.amend(t.Context(), "complete", func(io.Writer) error { return nil }); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("got %v, want an error that is retried", err)
	}
}
