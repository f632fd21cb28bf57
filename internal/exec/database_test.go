package exec

import (
	"errors"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestFailedImportNamesItsSnapshot(t *testing.T) {
	w, failure := &fsm.Deployment{Project: "shop"}, errors.New("cannot load the dump")
	if _, err := snapshotRequest(nil, w); err == nil {
		t.Error("a service without a volume can have a snapshot")
	}
	w.Spec.Container.Volumes = []fsm.Volume{{Name: "data"}}
	if hint := errs.From(withRestoreHint(failure, w, 7)).Hint; hint != "if data is missing, restore it: kontiki volume restore shop --snapshot 7 --volume data" {
		t.Errorf("the hint is %q", hint)
	}
	if hint := errs.From(withRestoreHint(failure, w, 0)).Hint; hint != "" {
		t.Errorf("without a snapshot, the hint is %q", hint)
	}
}

func TestASnapshotMustIncludeTheDataDirectory(t *testing.T) {
	c := fsm.Container{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}},
		Compose: &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv", Target: "/data/host"}}}}
	for directory, included := range map[string]bool{"/data/": true, "/data/18/docker": true, "/data/host/db": false, "/database": false, "": false} {
		if err := checkInVolume(c, directory); (err == nil) != included {
			t.Errorf("%q: %v", directory, err)
		}
	}
}

func TestTheSnapshotBeforeAnImportAllowsTheLongestPause(t *testing.T) {
	log := fsmtest.NewArchived(t, "orders")
	db, err := log.State().Database(log.State().Project("shop"), "orders")
	if err != nil {
		t.Fatal(err)
	}
	if request, err := snapshotRequest(log.State(), db.Workload); err != nil || request.MaxPause != fsm.MaxSnapshotPause {
		t.Errorf("the maximum pause is %s: %v", request.MaxPause.Std(), err)
	}
}

func TestRunStartsNoSecondServer(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
	check := func(state string, runs bool) {
		t.Helper()
		for command, server := range map[string]bool{"": false, "psql -h db": false, "postgres --version": false, "postgres --single app": true, "/usr/bin/postgres": true, "-c fsync=on": true} {
			if err := checkSecondServer(r.State(), r.Workload("db"), "n1", api.ExecCommand{Args: strings.Fields(command)}); (err != nil) != (server && runs) {
				t.Errorf("%q while the database is %s: %v", command, state, err)
			}
		}
	}
	check("running", true)
	r.Must(t, fsm.ProjectStop{Project: "shop"})
	check("stopping", true)
	r.Repair()
	check("stopped", false)
	start := fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}
	r.Must(t, start)
	check("about to start", true)
	r.Advance(start.ID, nil, func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	check("starting", true)
}

func TestASessionSaysWhyItsDatabaseIsUnavailable(t *testing.T) {
	l := fsmtest.NewArchived(t, "db")
	db := l.State().Workload(l.State().ActiveOf(l.State().Project("shop")), "db")
	want := func(message string) {
		t.Helper()
		for r := range l.State().PendingRepairs("n1") {
			l.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
		}
		if _, err := SelectDatabase(l.State(), DatabaseShell, api.ExecTarget{Project: "shop"}); err == nil || !strings.HasSuffix(errs.From(err).Message, message) {
			t.Errorf("got %v, want %q", err, message)
		}
	}
	restore := fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: l.AddBases(t, "shop", "").Number}
	if err := checkNoRestore(l.State(), db); err != nil {
		t.Error(err)
	}
	if l.Must(t, restore); checkNoRestore(l.State(), db) == nil {
		t.Error("an import is accepted during a restore")
	}
	l.Must(t, fsm.RestoreReport{Project: "shop", ID: restore.ID, Phase: fsm.RestoreVerifying})
	want("restored or moved")
	l.Must(t, fsm.RestoreCancel{Project: "shop"})
	want("is starting")
	l.Must(t, fsm.DeploymentCancel{ID: restore.ID})
	want("is stopped")
}

func TestAFailedImportNamesTheDeploymentThatStoppedTheDatabase(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices("", "1", "1"))
	db, failure := r.Workload("db"), errs.New(errs.Conflict, "exit code 137")
	hint := func(err error) string { return errs.From(withInterruptionHint(err, r.State(), db)).Hint }
	if got := hint(failure); got != "" {
		t.Errorf("while the database runs, the hint is %q", got)
	}
	r.ReplaceDatabase(fsmtest.PostgresServices("", "2", "2"))
	if got := hint(failure); !strings.HasPrefix(got, "a deployment, restore or stop may have") {
		t.Errorf("while the database is replaced, the hint is %q", got)
	}
	if got := hint(errs.New(errs.Conflict, "the database has tables").WithField("replace")); got != "" {
		t.Errorf("a refusal has the hint %q", got)
	}
}
