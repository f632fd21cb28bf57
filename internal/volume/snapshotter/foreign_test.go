package snapshotter

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/secret"
	"kontiki/internal/volume"
)

// sharedEngine is n1's engine, on which a foreign container mounts the volume from some event on.
type sharedEngine struct {
	directoryEngine
	engine.StageWriter
	t       *testing.T
	log     *fsmtest.Log
	m       *Snapshotter
	from    string // the event at which the container starts
	running bool
	stopped bool // whether the services have been stopped
}

func newSharedEngine(t *testing.T, from string) *sharedEngine {
	m, log := newHolder(t, "n2")
	e := &sharedEngine{root: t.TempDir(), resumed: func() {}, t: t, log: log, m: m, from: from}
	must(t, os.Mkdir(filepath.Join(e.root, "data"), 0o700))
	keys, id, err := secret.Create(t.TempDir())
	must(t, err)
	log.Must(t, fsm.SecretKey{Key: id})
	m.Engine, m.Secrets = e, secret.NewSealer(secret.Config{Keys: keys, State: log.State})
	m.Propose = func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
		result, err := log.Propose(ctx, cmd)
		for order := range log.State().PendingRepairs("n1") {
			if order.Kind == fsm.RepairRetire {
				log.Must(t, fsm.RepairReport{ID: order.ID, Node: "n1", Attempt: order.Attempt})
				e.stopped = true
				e.event("stop")
			}
		}
		return result, err
	}
	e.event("start")
	return e
}

func (e *sharedEngine) event(name string) { e.running = e.running || name == e.from }

func (e *sharedEngine) CheckForeignWriters(context.Context, string, []string) error {
	if e.running {
		return errs.New(errs.Conflict, "container sftp can write to the volume")
	}
	return nil
}

func (*sharedEngine) VolumesBusy(context.Context, string, []string) (bool, error) { return false, nil }

func (e *sharedEngine) ScanVolumes(ctx context.Context, project string, names, pausing []string, limit time.Duration, session engine.ScanSession) error {
	phase := "snapshot"
	if r := e.log.State().Project(project).Restore; r != nil {
		phase = string(r.Phase)
	}
	e.event(phase)
	return e.directoryEngine.ScanVolumes(ctx, project, names, pausing, limit, func(in io.Writer, out io.Reader, pause engine.Pause) error {
		return session(in, out, func(during func() error) (time.Duration, error) {
			e.event("last pass of " + phase)
			return pause(during)
		})
	})
}

func (e *sharedEngine) OpenStage(context.Context, engine.Stage) (engine.StageWriter, error) {
	return e, nil
}

func (e *sharedEngine) Write(context.Context, string, volume.Source) error {
	e.event("staging")
	return nil
}

func (*sharedEngine) Close() {}

// snapshot creates the project's newest snapshot.
func (e *sharedEngine) snapshot() {
	s := e.log.State()
	_ = e.m.create(e.t.Context(), s.VolumeSnapshot("db", s.Project("db").LastSnapshot), make(chan struct{}, 1)) // the state has the result
}

func (e *sharedEngine) wantFailure(stopped bool) {
	e.t.Helper()
	if r := e.log.State().Project("db").Restore; r.Phase != fsm.RestoreFailed || !strings.Contains(r.Error, "container sftp") || e.stopped != stopped {
		e.t.Errorf("the phase is %s, and the error %q; the services were stopped: %t", r.Phase, r.Error, e.stopped)
	}
}

func TestAForeignWriterFailsARestore(t *testing.T) {
	for from, stopped := range map[string]bool{"start": false, "staging": false, "stop": true} {
		t.Run(from, func(t *testing.T) {
			e := newSharedEngine(t, from)
			e.log.Must(t, fsm.SnapshotCreate{Project: "db"})
			e.snapshot() // an ordinary snapshot succeeds
			e.log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: 1})
			for range 2 {
				if s := e.log.State(); s.Project("db").Restore.Active() {
					must(t, e.m.restore(t.Context(), s, s.Project("db")))
				}
			}
			e.wantFailure(stopped)
		})
	}
}

func TestAForeignWriterFailsAMove(t *testing.T) {
	for from, stopped := range map[string]bool{"start": false, "syncing": false, "stop": true, "last pass of syncing": true} {
		t.Run(from, func(t *testing.T) {
			e := newSharedEngine(t, from)
			e.log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", To: "n2"})
			if e.snapshot(); from != "start" {
				for p := e.log.State().Project("db"); p.Restore.Phase == fsm.RestoreVerifying; p = e.log.State().Project("db") {
					report := p.MoveReport()
					report.Finished = true
					e.log.Must(t, report)
					e.snapshot()
				}
			}
			e.wantFailure(stopped)
		})
	}
}
