package errorrate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAnAlertOutlastsTheLossOfTheCounts(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	spec := fsm.DefaultSpec()
	spec.RollbackOnErrors, spec.RollbackWindow = true, 600_000
	deploy := func() string { log.DeployImage(t, "shop", "n1", spec); return log.State().Project("shop").Active }
	old, live := deploy(), deploy()
	found := func(after fsm.Time, is, was Counts) []api.ErrorRate {
		w := Watcher{State: log.State, Fetch: func(context.Context, string, string) (map[string]Counts, error) {
			return map[string]Counts{live: is, old: was}, nil
		}}
		w.pass(t.Context(), 1, log.State().Deployment(live).EndedAt()+after)
		return w.Found()
	}
	note := fsm.AlertNote{ID: fsm.NewID(), Severity: fsm.SeverityCritical, Kind: api.AlertErrorRate, Object: "shop", Project: "shop"}
	record := func(r []api.ErrorRate) {
		t.Helper()
		if len(r) != 1 {
			t.Fatalf("found %+v, want one", r)
		}
		note.Message = r[0].Message
		log.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{note}})
	}
	const late = 3_600_000
	record([]api.ErrorRate{{Message: "an earlier text"}})
	record(found(late, Counts{1000, 1000}, Counts{1000, 0}))
	for _, is := range []Counts{{}, {99, 0}, {1000, 1000}} {
		record(found(0, is, Counts{})) // Propose is nil, so a rollback would panic
		record(found(late, is, Counts{}))
	}
	if r := found(late, Counts{100, 1}, Counts{}); len(r) > 0 {
		t.Errorf("at a low rate: %+v", r)
	}
	if r := found(late, Counts{1000, 100}, Counts{1000, 100}); len(r) > 0 {
		t.Errorf("at the predecessor's rate: %+v", r)
	}
	old, live = live, deploy()
	if r := found(0, Counts{}, Counts{}); len(r) > 0 {
		t.Errorf("after another deployment: %+v", r)
	}
}

func TestErrorsWhileADatabaseIsStoppedCauseNoRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 1)
		d := r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
		if why := keptBecause(r.State(), d, d, true); why != "" {
			t.Errorf("with a running database, the deployment is kept because %s", why)
		}
		time.Sleep(time.Second) // on the virtual clock
		r.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
		if keptBecause(r.State(), d, d, true) == "" {
			t.Error("the deployment is rolled back")
		}
		d = r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "2", "1"))
		if why := keptBecause(r.State(), d, d, true); why != "" || !r.Workload("db").Stopped {
			t.Errorf("a deployment after the stop is kept because %s", why)
		}
	})
}
