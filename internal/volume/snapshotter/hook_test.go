package snapshotter

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
)

func TestHookOutputIsMaskedBeforeItIsCut(t *testing.T) {
	const password = "correct  horse-battery"
	padding := strings.Repeat("x", maxHookOutput-10)
	for i, c := range []struct{ output, want string }{
		{"login with " + password + "\nfailed\n", "login with *** failed"},
		{password + padding, "***" + padding},
		{strings.Repeat(password, maxTail/len(password)+1) + "\nfailed.", "failed."},
	} {
		var stderr tail
		fmt.Fprint(&stderr, c.output)
		if got := stderr.masked([]string{password}); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}

func TestHooksDoNotBlockOtherSnapshots(t *testing.T) {
	slots := newSlots()
	for range maxCreating {
		slots.pool(&fsm.VolumeSnapshot{Hook: &fsm.SnapshotHook{}}, nil, false) <- struct{}{}
	}
	if pool := slots.pool(&fsm.VolumeSnapshot{}, nil, false); cap(pool)-len(pool) != maxCreating {
		t.Errorf("hooks occupy %d of the slots for other snapshots", len(pool))
	}
}

// stuckHooks is an engine whose commands can neither be stopped nor awaited.
type stuckHooks struct {
	Engine
	engine.Process
	startErr error
	started  int
	in       string // the workload of the last command
}

func (e *stuckHooks) StartExec(_ context.Context, w *fsm.Deployment, _ api.ExecCommand) (engine.Process, error) {
	e.started, e.in = e.started+1, w.ID
	return e, e.startErr
}

func (*stuckHooks) Wait(context.Context, io.Writer, io.Writer) (int, error) {
	return 0, io.ErrUnexpectedEOF
}
func (*stuckHooks) Close() error { return io.ErrUnexpectedEOF }
func (*stuckHooks) AwaitExecs(context.Context, *fsm.Deployment) error {
	return context.DeadlineExceeded
}

func (*stuckHooks) LastOutOfMemory(context.Context, *fsm.Deployment) (time.Time, error) {
	return time.Time{}, nil
}

// pipeline is an engine whose commands succeed, even if the kernel kills a part of them.
type pipeline struct {
	stuckHooks
	kills    bool
	lastKill time.Time
}

func (e *pipeline) StartExec(context.Context, *fsm.Deployment, api.ExecCommand) (engine.Process, error) {
	if e.kills {
		e.lastKill = e.lastKill.Add(time.Hour)
	}
	return e, nil
}
func (*pipeline) Wait(context.Context, io.Writer, io.Writer) (int, error) { return 0, nil }
func (*pipeline) Close() error                                            { return nil }
func (e *pipeline) LastOutOfMemory(context.Context, *fsm.Deployment) (time.Time, error) {
	return e.lastKill, nil
}

func TestAHookFailsIfAPartOfItRanOutOfMemory(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "dumps", Path: "/dumps"}}
	log.DeployImage(t, "db", "n1", spec)
	for _, kills := range []bool{false, true} {
		m := &Snapshotter{Node: "n1", Replica: log.FSM, Engine: &pipeline{kills: kills, lastKill: time.Unix(1, 0)}, Logger: slog.New(slog.DiscardHandler)}
		if err := m.runHook(t.Context(), &fsm.VolumeSnapshot{Project: "db", Hook: &fsm.SnapshotHook{Volume: "dumps"}}); (err != nil) != kills {
			t.Errorf("with a kill (%t), the hook returns %v", kills, err)
		}
	}
}

func TestAHookDoesNotRunBesideOneThatMayBeRunning(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "dumps", Path: "/dumps"}}
	log.DeployImage(t, "db", "n1", spec)
	for name, c := range map[string]struct {
		attempts, want int
		startErr       error
	}{
		"stop failed":           {want: 1},
		"node restarted":        {attempts: 1},
		"start timed out":       {want: 1, startErr: errs.New(errs.DockerTimeout, "no response")},
		"command not found":     {want: 2, startErr: engine.StartError{Err: errs.New(errs.NotFound, "not found")}},
		"container not running": {want: 2, startErr: errs.New(errs.Conflict, "not running")},
	} {
		e := &stuckHooks{startErr: c.startErr}
		m := &Snapshotter{Node: "n1", Replica: log.FSM, Engine: e, Logger: slog.New(slog.DiscardHandler)}
		hook := &fsm.SnapshotHook{Volume: "dumps"}
		for _, v := range []*fsm.VolumeSnapshot{{Project: "db", Hook: hook, Attempts: c.attempts}, {Project: "db", Hook: hook}} {
			if m.runHook(t.Context(), v) == nil {
				t.Errorf("%s: the hook succeeded", name)
			}
		}
		if e.started != c.want {
			t.Errorf("%s: %d hooks have started, want %d", name, e.started, c.want)
		}
	}
}

func TestAHookRunsInTheContainerThatReplacedTheLiveOne(t *testing.T) {
	for _, data := range []string{"data", "other"} {
		services := func(input, data string) []fsm.Service {
			all := fsmtest.PostgresServices("", input, input)
			all[1].Spec.Container.Volumes = []fsm.Volume{{Name: data, Path: "/" + data}, {Name: "dumps", Path: "/dumps"}}
			return all
		}
		r, e := fsmtest.NewReplicated(t, 1), new(stuckHooks)
		r.Deploy(services("1", "data"))
		want := r.ReplaceDatabase(services("2", data)).ID
		if data != "data" {
			want = "" // its dump would not have the omitted volume's data
		}
		m := &Snapshotter{Node: "n1", Replica: r.FSM, Engine: e, Logger: slog.New(slog.DiscardHandler)}
		err := m.runHook(t.Context(), &fsm.VolumeSnapshot{Project: "shop", Hook: &fsm.SnapshotHook{Volume: "dumps"}, Omitted: []string{"data"}})
		if e.in != want {
			t.Errorf("with volume %s, the hook ran in %q, want %q: %v", data, e.in, want, err)
		}
	}
}
