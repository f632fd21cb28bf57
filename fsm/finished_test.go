package fsm_test

import (
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAFinishedServiceStaysFinished(t *testing.T) {
	for name, operate := range map[string]func(snapshotLog){
		"move": func(l snapshotLog) { l.MoveVolumes(l.t, "db", "n2") },
		"restore": func(l snapshotLog) {
			id := fsm.NewID()
			l.Must(l.t, fsm.SnapshotCreate{Project: "db"})
			l.Must(l.t, fsm.RestoreStart{ID: id, Project: "db", Snapshot: l.finish(0, "").Number}, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying})
		},
		"import": func(l snapshotLog) { l.Must(l.t, l.exportAndDelete()) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
			service := func() *fsm.Deployment { return l.State().Workload(l.State().ActiveOf(l.project()), "postgres") }
			l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.HealthNote{Deployment: service().ID, Status: fsm.HealthHealthy, Reason: fsm.ReasonFinished})
			if operate(l); service().Stopped || !service().Health.Finished() {
				t.Errorf("stopped: %t, health: %+v", service().Stopped, service().Health)
			}
		})
	}
}

func TestARestoredProjectRunsOnlyPendingMigrations(t *testing.T) {
	for _, pending := range []bool{false, true} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		if pending {
			l.Must(t, fsm.ProjectStop{Project: "db", Services: []string{"web"}})
		}
		db, web := fsmtest.Service("postgres", "a"), fsmtest.Service("web", "c")
		db.Spec.Container.Volumes, web.Spec.Container.Release = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
		l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db, web)
		b := l.exportAndDelete()
		if last := &b.Deployments[len(b.Deployments)-1]; !pending {
			last.Tasks.Done = 1
		}
		l.Must(t, b)
		if w := l.State().Workload(l.State().ActiveOf(l.project()), "web"); (w.Tasks.Done < l.State().TaskCount(w)) != pending {
			t.Errorf("pending: %t, but the tasks are %+v", pending, w.Tasks)
		}
	}
}
