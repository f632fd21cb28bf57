package transfer

import (
	"context"
	"io"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// readingEngine calls a function while it reads volumes.
type readingEngine struct {
	Engine
	during func()
}

func (e readingEngine) ReadVolumes(context.Context, string, io.Writer) ([]string, error) {
	e.during()
	return []string{"data"}, nil
}

func TestVolumesAreNotReadDuringARestore(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotCreate{Project: "db"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	read := func(want errs.Code, during ...fsm.Body) {
		t.Helper()
		v := &Volumes{Node: "n1", Replica: log.FSM, Engine: readingEngine{during: func() { log.Must(t, during...) }}}
		if _, err := v.read(t.Context(), "db", io.Discard); errs.CodeOf(err) != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	read("")
	read(errs.Conflict, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1})
	read(errs.Conflict)
	log.Must(t, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying, Error: "damaged"})
	read("")
}
