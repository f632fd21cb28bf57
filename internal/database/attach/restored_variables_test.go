package attach_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
	"kontiki/internal/deploy"
)

// startedOver returns a running project without a database, into which a deleted one's database and variable KEY have been restored.
func startedOver(t *testing.T, services ...fsm.Service) shop {
	s := newShop(t)
	s.deploy(services...)
	s.add(attach.Options{})
	s.Must(t, fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"KEY": "old"})}, fsm.ProjectDelete{Name: "shop"})
	s.deploy(services...)
	s.deploy(services...)
	s.Must(t, s.restoreOldest())
	return s
}

func TestARunningApplicationGetsARestoredDatabaseOnlyWithItsVariables(t *testing.T) {
	s := startedOver(t)
	add := s.reuse(attach.Options{})
	s.requireRefused(add, errs.Conflict, "outdated values of KEY")
	if err := s.State().CheckOneOff(s.live()); err != nil {
		t.Errorf("a command beside the running application gets %v", err)
	}
	s.rollback(fsm.DeploymentRollback{Variables: true})
	s.apply(add, add.ID)
}

func TestJobsWaitForRestoredVariables(t *testing.T) {
	services := []fsm.Service{fsmtest.Service("web", "1", fsm.Route{}), fsmtest.Job("report")}
	s := startedOver(t, services...)
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	add := s.reuse(attach.Options{})
	s.apply(add, add.ID)
	if state := s.State(); state.JobWaitsFor(state.Job("shop", "report")) == "" || state.CheckOneOff(s.service("web")) == nil {
		t.Error("a job or a command can use the database with outdated variables")
	}
	if err := s.State().CheckOneOff(s.service("db")); err != nil {
		t.Errorf("a command in the database's own image gets %v", err)
	}
	s.rollback(fsm.DeploymentRollback{Variables: true}, services...)
	if state := s.State(); state.JobWaitsFor(state.Job("shop", "report")) != "" {
		t.Error("the job still waits")
	}
	id := fsm.NewID()
	s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
}

func TestASnapshotRestoreStartsWhatItStoppedDespiteRestoredVariables(t *testing.T) {
	s := startedOver(t)
	s.add(attach.Options{Service: "other", Variable: "OTHER_URL"})
	restore := s.snapshot()
	restore.Volume = "other-data"
	s.Must(t, restore)
	s.Must(t, fsm.RestoreReport{Project: "shop", ID: restore.ID, Phase: fsm.RestoreVerifying}, fsm.RestoreCancel{Project: "shop"})
	if r := s.State().Project("shop").Restore; !r.Started || r.Error != "" {
		t.Errorf("the restore is %+v", r)
	}
}

func TestARollbackWarnsThatItIgnoresRestoredVariables(t *testing.T) {
	s := startedOver(t)
	warns := func(changes []api.PlanChange) bool {
		return slices.ContainsFunc(deploy.Warnings(changes), func(w string) bool { return strings.Contains(w, "values of KEY") })
	}
	for b, want := range map[fsm.DeploymentRollback]bool{{}: true, {KeepVariables: true}: false, {Variables: true}: false} {
		if changes := s.planRollback(b); warns(changes) != want {
			t.Errorf("the plan of %+v is %+v", b, changes)
		}
	}
	s.rollback(fsm.DeploymentRollback{})
	s.requireRefused(s.reuse(attach.Options{}), errs.Conflict, "outdated values of KEY")
	if err := s.State().CheckAutomaticRollback(s.rollback(fsm.DeploymentRollback{Variables: true})); err == nil || !strings.Contains(err.Error(), "values of KEY") {
		t.Errorf("an automatic return to that rollback gets %v", err)
	}
}
