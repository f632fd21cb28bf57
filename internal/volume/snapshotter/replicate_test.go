package snapshotter

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestReplicateWaitsForACopyOfTheCurrentData(t *testing.T) {
	type step func(*testing.T, *Snapshotter, *fsmtest.Log)
	ref := func(log *fsmtest.Log) fsm.SnapshotRef {
		return log.State().VolumeSnapshot("db", log.State().Project("db").LastSnapshot).Ref()
	}
	var (
		begin step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) { log.Must(t, fsm.SnapshotCreate{Project: "db"}) }
		end   step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) {
			log.Must(t, fsm.SnapshotReport{Ref: ref(log), Root: "sha256:" + strings.Repeat("a", 64)})
		}
		fail step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) {
			log.Must(t, fsm.SnapshotReport{Ref: ref(log), Error: "disk full"})
		}
		copied step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) {
			log.Must(t, fsm.SnapshotCopy{Ref: ref(log), Node: "n2"})
		}
		copyOfFirst step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) {
			log.Must(t, fsm.SnapshotCopy{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Node: "n2"})
		}
		partition step = func(_ *testing.T, m *Snapshotter, _ *fsmtest.Log) {
			m.CatchUp = func(context.Context) error { return errors.New("no leader") }
		}
		failOver step = func(t *testing.T, _ *Snapshotter, log *fsmtest.Log) {
			log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.FailoverStart{ID: fsm.NewID(), Project: "db", From: "n1"})
		}
	)
	for name, c := range map[string]struct {
		alone          bool
		before, during []step // Replicate must wait for each of during
		want           errs.Code
		message        string
	}{
		"copied":                {during: []step{end, copied}},
		"one node":              {alone: true},
		"an earlier one":        {before: []step{begin}, during: []step{end, copyOfFirst, end, copied}},
		"failed":                {during: []step{fail}, want: errs.Conflict, message: "disk full"},
		"never copied":          {during: []step{end}, want: errs.Conflict, message: "still being"},
		"partitioned":           {before: []step{partition}, during: []step{end}, want: errs.Unavailable, message: "lost contact"},
		"failed over meanwhile": {before: []step{begin, end, copied}, during: []step{end, failOver}, want: errs.Unavailable, message: "failed over"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				others := []string{"n2"}
				if c.alone {
					others = nil
				}
				m, log := newHolder(t, others...)
				for _, do := range c.before {
					do(t, m, log)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				last, result := log.State().Project("db").LastSnapshot, make(chan error, 1)
				go func() { result <- m.Replicate(ctx, "db", []string{"data"}) }()
				for i, do := range c.during {
					if synctest.Sleep(2 * time.Second); len(result) > 0 {
						t.Fatalf("it returned %v before step %d", <-result, i)
					}
					do(t, m, log)
				}
				if err := <-result; errs.CodeOf(err) != c.want || err != nil && !strings.Contains(err.Error(), c.message) {
					t.Errorf("got %v, want %s: %s", err, c.want, c.message)
				}
				if ordered := log.State().Project("db").LastSnapshot - last; ordered != 1 {
					t.Errorf("it ordered %d snapshots", ordered)
				}
			})
		})
	}
}

func TestReplicateOrdersASnapshotAfterItsClientHasLeft(t *testing.T) {
	m, log := newHolder(t, "n2")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := m.Replicate(ctx, "db", []string{"data"}); err == nil || log.State().VolumeSnapshot("db", 1) == nil {
		t.Errorf("there is no snapshot, or no error: %v", err)
	}
}

func TestReplicateOrdersNothingMoreAfterAFailover(t *testing.T) {
	m, log := newHolder(t, "n2")
	v, _ := addSnapshot(t, log, m.Store, "manifest", "pack")
	id := fsm.NewID()
	log.Must(t, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n2"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.FailoverStart{ID: id, Project: "db", From: "n1"},
		fsm.FailoverReport{Project: "db", ID: id}, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	before := log.Applied()
	if err := m.Replicate(t.Context(), "db", []string{"data"}); errs.CodeOf(err) != errs.Unavailable || log.Applied() > before+1 {
		t.Errorf("after %d entries: %v", log.Applied()-before, err)
	}
}

func TestReplicateRejectsASnapshotWhoseHookOmitsTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, log := newHolder(t, "n2")
		spec := fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "dumps", Path: "/dumps"}}
		spec.Snapshots.Hook = &fsm.SnapshotHook{Command: []string{"dump"}, Volume: "dumps"}
		log.DeployImage(t, "db", "n1", spec)
		result := make(chan error, 1)
		go func() { result <- m.Replicate(t.Context(), "db", []string{"data"}) }()
		synctest.Wait()
		ref := log.State().VolumeSnapshot("db", 1).Ref()
		log.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
		if err := <-result; errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "--no-hook") {
			t.Errorf("got %v", err)
		}
	})
}
