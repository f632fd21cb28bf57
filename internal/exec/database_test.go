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
	db := &fsm.Deployment{Project: "shop", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "postgres:17"}}}
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	for command, server := range map[string]bool{"": false, "psql -h db": false, "postgres --version": false, "postgres --single app": true, "/usr/bin/postgres": true, "-c fsync=on": true} {
		for _, db.Stopped = range []bool{false, true} {
			if err := checkSecondServer(db, api.ExecCommand{Args: strings.Fields(command)}); (err != nil) != (server && !db.Stopped) {
				t.Errorf("%q, stopped: %t: %v", command, db.Stopped, err)
			}
		}
	}
}
