package attach_test

import (
	"strconv"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/reconcile"
)

// cleanUp collects what retention would, and completes the repairs of n1, so that old deployments are pruned.
func (s shop) cleanUp() {
	for range 4 {
		for _, c := range reconcile.Collectable(s.State()) {
			s.Must(s.t, c)
		}
		for r := range s.State().PendingRepairs("n1") {
			s.Must(s.t, fsm.RepairReport{ID: r.ID, Attempt: r.Attempt, Node: "n1"})
		}
	}
}

// age deploys changes of the service web beside the given services, until all earlier deployments may be pruned.
func (s shop) age(unchanged ...fsm.Service) {
	for i := range fsm.KeepDeployments + 10 {
		web := service("web")
		web.Input = strconv.Itoa(i)
		s.deploy(append(unchanged, web)...)
		s.cleanUp()
	}
}

func TestAFormerVolumeIsGuardedAfterItsDeploymentsArePruned(t *testing.T) {
	files := func(volume string) fsm.Service {
		f := service("files")
		f.Input, f.Spec.Container.Volumes = volume, []fsm.Volume{{Name: volume, Path: "/" + volume}}
		return f
	}
	s := newShop(t)
	s.deploy(service("web"), files("old"))
	s.age(files("new"))
	if s.deployChecked(service("web"), files("old")) == nil {
		t.Error("the service has returned to its outdated volume")
	}
}

func TestASidecarDoesNotDisplaceTheRecordOfARemovedDatabase(t *testing.T) {
	mysql := func(tag string) fsm.Service {
		db := service("db")
		db.Image, db.Input = &fsm.Image{Reference: "docker.io/library/mysql:" + tag}, tag
		db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/mysql"}}
		return db
	}
	for _, readOnly := range []bool{true, false} {
		s, backup := newShop(t), service("backup")
		backup.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/source", ReadOnly: readOnly}}
		s.deploy(service("web"), mysql("8.4"))
		s.deploy(service("web"), mysql("8.4"), backup)
		s.age()
		b := s.createCommand(fsm.DefaultSpec())
		if d := s.try(b, b.ID, service("web"), mysql("8.0")); d.Status != fsm.StatusFailed {
			t.Errorf("MySQL 8.0 on the data of 8.4 is %s", d.Status)
		}
	}
}

func TestRestartsKeepTheRecordOfTheComposeFiles(t *testing.T) {
	const files = "compose.yaml, compose.override.yaml"
	s := newShop(t)
	b := s.createCommand(fsm.DefaultSpec())
	s.Must(t, b)
	s.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent == "" && r.Artifact != nil {
			r.Artifact, r.Services, r.Metadata = nil, []fsm.Service{service("web")}, map[string]string{fsm.MetadataComposeFiles: files}
		}
	})
	for range fsm.KeepDeployments + 10 {
		id := fsm.NewID()
		s.apply(fsm.ProjectRestart{ID: id, Project: "shop"}, id)
		s.cleanUp()
	}
	if got := s.State().RecordedComposeFiles(s.live()); got != files {
		t.Errorf("the files are %q", got)
	}
}

func TestACancelledServiceOnAnUnreachableNodeOutlastsItsDeployment(t *testing.T) {
	s := shop{fsmtest.NewReplicated(t, 2).Log, t}
	s.deploy(service("web"))
	b := s.createCommand(fsm.DefaultSpec())
	b.Nodes = nil
	s.Must(t, b)
	s.RunOn(t, b.ID, "n1", func(w *fsm.Deployment) []string {
		if w.Service == "worker" {
			return []string{"n2"}
		}
		return []string{"n1"}
	}, func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent == "" && r.Artifact != nil {
			r.Artifact, r.Services = nil, []fsm.Service{service("app"), service("worker")}
		} else if w.Service == "app" && w.Phase == fsm.PhaseHealthCheck {
			r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Unhealthy, Message: "no response"}
		}
	})
	s.age()
	if worker := s.State().Deployment(fsm.ChildID(b.ID, "worker")); worker == nil || worker.Status != fsm.StatusCancelled || s.State().Owner(worker) != nil {
		t.Fatalf("the worker is %+v", worker)
	}
	if d := s.State().RefusedVolumeChange(s.State().Project("shop")); d != nil {
		t.Errorf("#%d counts as refused", d.Number)
	}
}
