package attach_test

import (
	"cmp"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
)

// shop drives the project "shop" on a state machine with one node. Its variables are "sealed" as plain text.
type shop struct {
	*fsmtest.Log
	t *testing.T
}

func newShop(t *testing.T) shop {
	s := shop{fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", IngressAddr: "10.0.0.1:7480", Engine: fsm.EngineDocker}), t}
	s.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	return s
}

func seal(env map[string]string) map[string]fsm.Sealed {
	out := map[string]fsm.Sealed{}
	for name, value := range env {
		out[name] = fsm.Sealed{Key: "k1", Box: []byte(value)}
	}
	return out
}

func (s shop) addCommand(o attach.Options) fsm.DatabaseAdd {
	s.t.Helper()
	o.Engine = cmp.Or(o.Engine, fsm.EnginePostgres)
	d, err := attach.Define(o)
	if err != nil {
		s.t.Fatal(err)
	}
	d.Spec.Env = seal(d.Env)
	return fsm.DatabaseAdd{ID: fsm.NewID(), Project: "shop", Create: true,
		Database: fsm.DatabaseChange{Service: d.Service, Engine: d.Engine, Variable: d.Variable, Image: &fsm.Image{Reference: "docker.io/library/" + d.Image}, Spec: d.Spec}}
}

// add attaches a database, and returns its workload.
func (s shop) add(o attach.Options) *fsm.Deployment {
	s.t.Helper()
	b := s.addCommand(o)
	s.apply(b, b.ID)
	return s.service(b.Database.Service)
}

func (s shop) remove(service string) {
	s.t.Helper()
	id := fsm.NewID()
	s.apply(fsm.DatabaseRemove{ID: id, Project: "shop", Service: service}, id)
}

// apply commits a command, and runs its deployment, which must succeed.
func (s shop) apply(b fsm.Body, id string, services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	d := s.try(b, id, services...)
	if d.Status.InVain() {
		s.t.Fatalf("%s: the deployment is %s: %+v", b.Kind(), d.Status, d.Failure)
	}
	return d
}

// try commits a command, and runs its deployment as a builder and a node would. A build declares the services, if there are any.
func (s shop) try(b fsm.Body, id string, services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	s.Must(s.t, b)
	return s.run(id, services...)
}

func (s shop) run(id string, services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	return s.Run(s.t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent != "" || r.Artifact == nil {
			return
		}
		if len(services) > 0 {
			r.Artifact, r.Services = nil, services
		}
		r.Databases = fsm.DatabaseCredentials{}
		for _, db := range s.State().PreviewDatabases(w) {
			d, err := attach.Copy(db)
			if err != nil {
				s.t.Fatal(err)
			}
			r.Databases[db.Service] = seal(d.Env)
		}
	})
}

func (s shop) createCommand(spec fsm.Spec) fsm.DeploymentCreate {
	return fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Spec: spec, Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}}
}

// deploy deploys a single container, or the services.
func (s shop) deploy(services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	b := s.createCommand(fsm.DefaultSpec())
	return s.apply(b, b.ID, services...)
}

// deployChecked is like deploy, but checks the volumes as a node does, and returns why they were refused.
func (s shop) deployChecked(services ...fsm.Service) (refused error) {
	s.t.Helper()
	b := s.createCommand(fsm.DefaultSpec())
	s.Must(s.t, b)
	s.Run(s.t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent == "" && r.Artifact != nil {
			r.Artifact, r.Services = nil, services
		} else if err := cmp.Or(s.State().CheckVolumeChange(w), s.State().CheckOtherServices(w)); err != nil && r.Phase == fsm.PhaseCopyingFiles {
			refused, *r = err, fsm.StepReport{StepKey: r.StepKey, Failure: &fsm.Failure{Phase: r.Phase, Node: "n1", Code: errs.Conflict, Message: err.Error()}}
		}
	})
	return refused
}

func (s shop) rollback(b fsm.DeploymentRollback, services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	b.ID, b.Project = fsm.NewID(), "shop"
	return s.apply(b, b.ID, services...)
}

func (s shop) live() *fsm.Deployment { return s.State().ActiveOf(s.State().Project("shop")) }

func (s shop) service(name string) *fsm.Deployment { return s.State().Workload(s.live(), name) }

func url(w *fsm.Deployment) string { return string(w.Spec.Env["DATABASE_URL"].Box) }

// requireConnected fails unless db still runs, and every replica of the services has its URL and can resolve it.
func (s shop) requireConnected(after string, db *fsm.Deployment, services ...string) {
	s.t.Helper()
	if now := s.service(db.Service); now == nil || now.ID != db.ID || !now.Live() {
		s.t.Fatalf("after %s, the database was replaced or stopped: %+v", after, now)
	}
	for _, name := range services {
		replicas := s.State().ServiceWorkloads(s.live(), name)
		if len(replicas) == 0 {
			s.t.Fatalf("after %s, there is no service %q", after, name)
		}
		for _, w := range replicas {
			reaches := false
			for _, peer := range s.State().View(w) {
				reaches = reaches || peer.Workload.ID == db.ID
			}
			if url(w) != url(db) || !reaches || !w.OnProjectNetwork() {
				s.t.Fatalf("after %s, service %q has the URL %q, want %q; reaches the database: %t", after, name, url(w), url(db), reaches)
			}
		}
	}
}

func (s shop) requireRefused(b fsm.Body, code errs.Code, text string) {
	s.t.Helper()
	err := s.Try(b)
	if err == nil || errs.CodeOf(err) != code || !strings.Contains(err.Error()+errs.From(err).Hint, text) {
		s.t.Fatalf("%s: got %+v, want %s with %q", b.Kind(), errs.From(err), code, text)
	}
}

func (s shop) requireFailed(d *fsm.Deployment, text string) {
	s.t.Helper()
	if d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message+d.Failure.Hint, text) {
		s.t.Fatalf("the deployment is %s with %+v, want a failure with %q", d.Status, d.Failure, text)
	}
	for _, w := range s.State().WithWorkloads(d) {
		if w.Step(fsm.PhaseCopyingFiles, "n1") != nil {
			s.t.Fatalf("%s was started before the deployment was refused", w.DisplayName())
		}
	}
}

func service(name string, env ...string) fsm.Service {
	s := fsmtest.Service(name, "1")
	s.Spec.Replicas, s.Spec.Network.Private, s.Spec.Container.Compose = 1, true, &fsm.Compose{}
	if name == "web" {
		s.Routes = []fsm.Route{{}}
	}
	if len(env) > 0 {
		s.Spec.Env = seal(map[string]string{env[0]: env[1]})
	}
	return s
}

func postgresService(image string) fsm.Service {
	s := service("pg")
	s.Image, s.Input = &fsm.Image{Reference: "docker.io/library/" + image}, image
	s.Spec.Container.Volumes = []fsm.Volume{{Name: "pgdata", Path: "/var/lib/postgresql/data"}}
	return s
}

func TestADatabaseHasAnHourToOpenItsData(t *testing.T) {
	s := newShop(t)
	add, restart, edit := s.addCommand(attach.Options{Engine: fsm.EngineRedis}), fsm.NewID(), fsm.NewID()
	limit := []fsm.ServiceUpdate{{Name: "redis", Resources: &fsm.Resources{Memory: 1 << 30}}}
	for _, step := range []struct {
		id string
		b  fsm.Body
	}{{add.ID, add}, {restart, fsm.ProjectRestart{ID: restart, Project: "shop", Services: []string{"redis"}}},
		{edit, fsm.ProjectConfigure{ID: edit, Project: "shop", Services: limit}}} {
		var got fsm.Millis
		s.Must(t, step.b)
		s.Run(t, step.id, "n1", func(w *fsm.Deployment, _ *fsm.StepReport) {
			if w.Attached != "" && w.Phase == fsm.PhaseHealthCheck {
				got = s.State().PhaseDeadline(w)
			}
		})
		if got != 3_600_000 {
			t.Errorf("%s: the deadline is %s", step.b.Kind(), got.Std())
		}
	}
}

func TestAddingADatabaseKeepsTheTimeOfAStop(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	_, stopped := s.State().StoppedSince(s.State().Project("shop"))
	s.add(attach.Options{Engine: fsm.EnginePostgres})
	if got, _ := s.State().StoppedSince(s.State().Project("shop")); got != stopped || got == 0 {
		t.Errorf("the application has been stopped since %d, want %d", got, stopped)
	}
}

func TestAStoppedContainerStaysStoppedAsAServiceAndBack(t *testing.T) {
	for _, routes := range [][]fsm.Route{{{}}, nil} {
		s := newShop(t)
		s.deploy()
		s.add(attach.Options{Engine: fsm.EnginePostgres})
		stop := fsm.NewCommand(fsm.ProjectStop{Project: "shop", Services: []string{"web"}}, "test")
		stop.Time -= 1000 // distinct from the times of the deployments
		s.Append(stop)
		since, web := s.service("").Health.Since, fsmtest.Service("web", "1")
		web.Routes = routes
		if s.deploy(fsmtest.Service("mailer", "1"), web); !s.service("web").Stopped || s.service("mailer").Stopped != (routes == nil) || s.service("db").Stopped {
			t.Errorf("with the routes %v, the project is %+v", routes, s.State().Project("shop").Health)
		}
		if s.deploy(); !s.service("").Stopped || s.service("db").Stopped || s.service("").Health.Since != since {
			t.Errorf("with the routes %v, the container is %+v, and was stopped at %d", routes, s.service("").Health, since)
		}
	}
}

func TestAPendingReleaseCommandOutlivesTheDatabase(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{Engine: fsm.EnginePostgres})
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
	spec := fsm.DefaultSpec()
	spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"./migrate"}}}
	b := s.createCommand(spec)
	s.apply(b, b.ID)
	s.remove("db")
	id := fsm.NewID()
	if d := s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id); s.State().TaskCount(d) != 1 {
		t.Error("the start skips the release command")
	}
}

func TestAStoppedServiceStaysStoppedAsASingleContainer(t *testing.T) {
	s := newShop(t)
	s.deploy()
	web := fsmtest.Service("web", "1")
	web.Routes = []fsm.Route{{}}
	s.deploy(web, fsmtest.Service("worker", "1"))
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
	id := fsm.NewID()
	if s.apply(fsm.DeploymentRollback{ID: id, Project: "shop"}, id); !s.service("").Stopped || !s.State().Project("shop").Stopped() {
		t.Errorf("after the rollback, the project is %+v", s.State().Project("shop").Health)
	}
	id = fsm.NewID()
	if d := s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id); d.IsParent() || d.Stopped || len(d.Instances) != 1 || d.Spec.Network.Private {
		t.Errorf("the start is %+v", d)
	}
}
