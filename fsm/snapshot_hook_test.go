package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func hookSpec() fsm.Spec {
	spec := fsm.DefaultSpec()
	spec.Snapshots = fsm.SnapshotPolicy{Every: 3_600_000, Hook: &fsm.SnapshotHook{Command: []string{"pg_dump"}, Volume: "dumps"}}
	return spec
}

func hookServices() []fsm.Service {
	db, web := fsmtest.Service("postgres", "c"), fsmtest.Service("web", "d")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "dumps", Path: "/dumps"}}
	web.Spec.Container.Volumes = []fsm.Volume{{Name: "uploads", Path: "/uploads"}}
	return []fsm.Service{db, web}
}

func TestHookSnapshotsOmitTheUnpausedVolumes(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.DeployServices(t, "db", "n1", hookSpec(), hookServices()...)
	create := func(b fsm.Body, volumes, paused string) *fsm.VolumeSnapshot {
		t.Helper()
		l.Must(t, b)
		l.Must(t, fsm.SnapshotCopy{Ref: l.finish(0, ""), Node: "n2"})
		v := l.State().VolumeSnapshot("db", l.project().LastSnapshot)
		if strings.Join(v.Volumes, " ") != volumes || strings.Join(v.PausedVolumes(), " ") != paused || (v.Hook != nil) != slices.Equal(v.Omitted, []string{"data"}) {
			t.Errorf("%+v created %+v", b, v)
		}
		return v
	}
	create(fsm.SnapshotCreate{Project: "db"}, "dumps uploads", "uploads")
	l.refuse(errs.Invalid, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: 1, Volume: "data"})
	if s := l.State(); s.LatestSnapshot("db", "data", "n1") != nil || s.PlanFailover(l.project(), "n1", "", 0).Refused == nil {
		t.Error("a dump counts as a snapshot of the database's volume")
	}
	full := create(fsm.SnapshotCreate{Project: "db", NoHook: true}, "data dumps uploads", "data dumps uploads")
	create(fsm.SnapshotOrder{Project: "db", Node: "n1"}, "dumps uploads", "uploads")
	if plan := l.State().PlanFailover(l.project(), "n1", "", 0); plan.Snapshot == nil || plan.Snapshot.Number != full.Number {
		t.Errorf("the failover plan is %+v", plan)
	}
}

func TestDeploymentPausesTheServiceIfItsHookFails(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.DeployServices(t, "db", "n1", hookSpec(), hookServices()...)
	order := fsm.SnapshotOrder{Project: "db", Deployment: l.State().ActiveOf(l.project()).ID}
	l.Must(t, order, order)
	l.finish(0, "the container is restarting")
	l.Must(t, order, order)
	l.finish(0, "disk full")
	l.Must(t, order)
	if all := l.State().VolumeSnapshots("db"); len(all) != 2 || all[0].Hook == nil || all[1].Hook != nil || len(all[1].PausedVolumes()) != 3 {
		t.Errorf("the snapshots are %+v", all)
	}
}

func TestInvalidSnapshotHooks(t *testing.T) {
	for want, change := range map[string]func(*fsm.Spec){
		"has no command":               func(s *fsm.Spec) { s.Snapshots.Hook.Command = nil },
		"too long":                     func(s *fsm.Spec) { s.Snapshots.Hook.Command = []string{strings.Repeat("x", 5000)} },
		"invalid snapshot hook volume": func(s *fsm.Spec) { s.Snapshots.Hook.Volume = "" },
		"hook timeout":                 func(s *fsm.Spec) { s.Snapshots.Hook.Timeout = 25 * 3_600_000 },
		"automatic failover cannot":    func(s *fsm.Spec) { s.Failover.MaxLoss = 7_200_000 },
	} {
		spec := hookSpec()
		change(&spec)
		if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	d := *l.State().ActiveOf(l.project())
	d.Spec.Snapshots = hookSpec().Snapshots
	if err := l.State().FixTargets(&d); err == nil || !strings.Contains(err.Error(), "no service mounts") {
		t.Errorf("a hook whose volume is not mounted: %v", err)
	}
}

func TestADeploymentSnapshotsTheVolumesThatItStartsToUse(t *testing.T) {
	services := func(names ...string) (out []fsm.Service) {
		for _, name := range names {
			s := fsmtest.Service(name, "v1")
			s.Spec.Network.Private, s.Spec.Container.Volumes = true, []fsm.Volume{{Name: name, Path: "/data"}}
			out = append(out, s)
		}
		return out
	}
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(services("again", "live", "unused"))
	r.Deploy(services("live"))
	d := r.Advance(r.Create(), services("again", "live", "new"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseCopyingFiles })
	r.Must(t, fsm.SnapshotOrder{Project: "shop", Deployment: d.ID})
	if v := r.State().VolumeSnapshot("shop", r.State().Project("shop").LastSnapshot); !slices.Equal(v.Volumes, []string{"again", "live"}) {
		t.Errorf("the snapshot has the volumes %v", v.Volumes)
	}
}
