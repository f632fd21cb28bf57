package fsm_test

import (
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestWALProtectsOnlyWhatItIsKnownToReach(t *testing.T) {
	redeploy := func(edit func(spec, web, db *fsm.Spec)) func(*fsmtest.Log) {
		return func(l *fsmtest.Log) {
			spec, services := fsm.DefaultSpec(), fsmtest.PostgresServices(fsm.PostgresArchived, "v2", "v2")
			services[1].Name = "data"
			edit(&spec, &services[0].Spec, &services[1].Spec)
			l.DeployServices(t, "shop", "n1", spec, services...)
		}
	}
	mount := func(readOnly bool) func(*fsmtest.Log) {
		return redeploy(func(_, web, _ *fsm.Spec) {
			web.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data", ReadOnly: readOnly}}
		})
	}
	for name, tt := range map[string]struct {
		change func(*fsmtest.Log)
		want   bool
	}{
		"a reader":         {mount(true), true},
		"another writer":   {mount(false), false},
		"no archive":       {redeploy(func(_, _, db *fsm.Spec) { db.Container.Postgres = "" }), false},
		"no schedule":      {redeploy(func(spec, _, _ *fsm.Spec) { spec.Snapshots.Off = true }), false},
		"a newer snapshot": {func(l *fsmtest.Log) { l.AddBases(t, "shop", "") }, false},
		"a gap": {func(l *fsmtest.Log) {
			l.Must(t, fsm.ArchiveStatus{Project: "shop", Problem: fsm.ArchiveProblem{Node: "n1", Gap: "the disk is full"}})
		}, false},
	} {
		l := fsmtest.NewArchived(t, "data")
		v := l.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "data", Volume: "data", Archive: "a", Timeline: 1, Time: 100})
		tt.change(l)
		if got := l.State().ProtectedByWAL(v, "data", "n1"); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
