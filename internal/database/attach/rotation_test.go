package attach_test

import (
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
	"kontiki/internal/deploy"
)

func (s shop) rotateCommand(db *fsm.Deployment) fsm.DatabaseUpdate {
	s.t.Helper()
	d, err := attach.Copy(db)
	if err != nil {
		s.t.Fatal(err)
	}
	return fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Service: db.Service, Env: seal(d.Env)}
}

func TestNewPasswordsReachTheApplicationAndSurviveARollback(t *testing.T) {
	for _, engine := range []fsm.DatabaseEngine{fsm.EnginePostgres, fsm.EngineMariaDB} {
		for name, services := range map[string][]fsm.Service{"": nil, "web": {service("web")}} {
			s := newShop(t)
			s.deploy(services...)
			old := s.add(attach.Options{Engine: engine})
			before, b := s.live(), s.rotateCommand(old)
			s.apply(b, b.ID)
			db := s.service("db")
			if url(db) == url(old) || db.Artifact.Image.ID != old.Artifact.Image.ID || !db.Spec.SharesVolume(old.Spec) {
				t.Fatalf("%s: the database kept its password, or got another image or volume: %+v", engine, db)
			}
			s.requireConnected("the rotation", db, name)
			s.rollback(fsm.DeploymentRollback{Target: before.ID})
			s.requireConnected("a rollback", db, name)
		}
	}
}

func TestAFailedRotationKeepsThePasswords(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"))
	db := s.add(attach.Options{})
	b := s.rotateCommand(db)
	d, err := b.Derive(s.State())
	if err != nil {
		t.Fatal(err)
	}
	requireChanges(t, deploy.DatabaseChanges(s.State(), d, true), "db will restart with new passwords", "restart service web with the new DATABASE_URL")
	s.Must(t, b)
	end := s.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Service == "web" && w.Phase == fsm.PhaseHealthCheck {
			r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Unhealthy, Message: "no response"}
		}
	})
	if end.Live() {
		t.Fatal("the rotation has succeeded")
	}
	s.requireConnected("a failed rotation", db, "web")

	b = s.rotateCommand(db)
	b.Mode = fsm.PostgresReplicated
	s.requireRefused(b, errs.Invalid, "together with")
	b = s.rotateCommand(db)
	delete(b.Env, "PGDATA")
	s.requireRefused(b, errs.Conflict, "has changed")
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
	s.requireRefused(s.rotateCommand(db), errs.Conflict, "stopped")
}

func TestTheVolumeOfAQueuedDatabaseIsNotDeleted(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"))
	s.add(attach.Options{})
	s.remove("")
	s.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{s.State().Trash()[0].ID}}, s.reuse(attach.Options{}))
	s.requireRefused(fsm.VolumeDelete{Project: "shop", Name: "db-data"}, errs.Conflict, "which is queued")
}

func TestARotationRequiresThePrimary(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	s := shop{r.Log, t}
	db := s.add(attach.Options{Replicated: true})
	s.Must(t, fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "db-data", Node: "n1", Secret: fsm.Sealed{Key: "k1", Box: []byte("password")}})
	s.Must(t, fsm.DatabaseAdopt{Group: r.Group().Ref(), SystemID: 7, Platform: "17", Timeline: 1})
	s.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	s.requireRefused(s.rotateCommand(db), errs.Conflict, "would keep the old passwords")
}
