package attach_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/attach"
	"kontiki/internal/deploy"
	"kontiki/internal/exec"
)

func TestDatabaseOutlivesEveryChangeOfTheApplication(t *testing.T) {
	s := newShop(t)
	before := s.deploy()
	db := s.add(attach.Options{})
	s.requireConnected("the add", db, "")
	s.deploy()
	s.requireConnected("a deployment", db, "")

	broken := s.createCommand(fsm.DefaultSpec())
	s.Must(t, broken)
	s.Run(t, broken.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Phase == fsm.PhaseHealthCheck {
			r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Unhealthy, Message: "no response"}
		}
	})
	s.requireConnected("a failed deployment", db, "")

	id, app := fsm.NewID(), s.service("")
	s.apply(fsm.ProjectRestart{ID: id, Project: "shop"}, id)
	if s.requireConnected("a restart", db, ""); s.service("").ID == app.ID {
		t.Fatal("the restart kept the application's container")
	}
	id = fsm.NewID()
	s.apply(fsm.ProjectConfigure{ID: id, Project: "shop", Services: []fsm.ServiceUpdate{{Replicas: new(fsm.Replicas(3))}}}, id)
	s.requireConnected("scaling", db, "")
	s.Must(t, fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"A": "b"})})
	s.rollback(fsm.DeploymentRollback{Variables: true})
	if s.requireConnected("env apply", db, ""); s.State().ReplicasOf(s.live(), "") != 3 || len(s.service("").Spec.Env) != 2 {
		t.Fatalf("env apply lost the replicas or a variable: %+v", s.service("").Spec)
	}
	s.rollback(fsm.DeploymentRollback{Target: before.ID})
	s.requireConnected("a rollback to before the add", db, "")

	compose := s.deploy(service("web"), service("worker"))
	s.requireConnected("a switch to Compose", db, "web", "worker")
	s.rollback(fsm.DeploymentRollback{Automatic: true})
	s.requireConnected("an automatic rollback", db, "")
	s.rollback(fsm.DeploymentRollback{Target: compose.ID})
	web := s.service("web")
	s.deploy(service("web"), service("worker"))
	if s.requireConnected("an unchanged deployment", db, "web", "worker"); s.service("web").ID != web.ID {
		t.Fatal("an unchanged service was replaced")
	}
	s.deploy()
	s.requireConnected("a switch to a single container", db, "")
}

func TestDatabaseBeforeTheFirstDeployment(t *testing.T) {
	s := newShop(t)
	db, only := s.add(attach.Options{}), s.live()
	cache := s.add(attach.Options{Engine: fsm.EngineRedis})
	if s.service("db").ID != db.ID || s.State().LiveShape("shop").Kind != "" || s.live().ServiceNames() != nil {
		t.Fatalf("the project looks deployed, or the second database replaced the first: %+v", s.live().Members)
	}
	s.requireRefused(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Variables: true}, errs.Conflict, "only databases")

	spec := fsm.DefaultSpec()
	spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	b := s.createCommand(spec)
	s.apply(b, b.ID)
	s.requireConnected("the first deployment", db, "")
	if app := s.service(""); s.State().TaskCount(app) != 1 || !strings.HasPrefix(string(app.Spec.Env["REDIS_URL"].Box), "redis://") || len(app.Spec.Env) != 2 {
		t.Fatalf("the application has %d release commands and the variables %v", s.State().TaskCount(app), app.Spec.Env)
	}
	if s.service("redis").ID != cache.ID || s.State().RollbackTarget(s.State().Project("shop")) != nil {
		t.Fatal("Redis was replaced, or a rollback would remove the application")
	}
	s.requireRefused(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: only.ID}, errs.Conflict, "only databases")
}

func TestAVolumeIsImportedBetweenTheDatabaseAndTheApplication(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{})
	s.Must(t, fsm.VolumeImport{ID: fsm.NewID(), Project: "shop", Volume: "uploads", Node: "n1", Root: "sha256:" + strings.Repeat("b", 64)})
	for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
		s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
	}
	p := s.State().Project("shop")
	if p.Restore.Phase != fsm.RestoreComplete || len(p.Volumes) != 2 || s.service("db").Stopped {
		t.Fatalf("after the restore %+v, the volumes are %+v", p.Restore, p.Volumes)
	}
	if plan := deploy.NewDraft(s.State(), api.Deploy{}, s.createCommand(fsm.DefaultSpec()), "", nil).Plan(s.State(), nil); !plan.Replaces.OnlyDatabases || !slices.Equal(plan.Variables, []string{"DATABASE_URL"}) {
		t.Errorf("the plan is %+v", plan)
	}
}

func TestAddWarnsThatMigrationsDoNotRun(t *testing.T) {
	s, spec := newShop(t), fsm.DefaultSpec()
	spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	b := s.createCommand(spec)
	s.apply(b, b.ID)
	for engine, want := range map[fsm.DatabaseEngine]bool{fsm.EnginePostgres: true, fsm.EngineRedis: false} {
		d, err := s.addCommand(attach.Options{Engine: engine}).Derive(s.State())
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(deploy.Warnings(deploy.DatabaseChanges(s.State(), d, true)), "\n"); strings.Contains(got, "migrations do not run") != want {
			t.Errorf("for %s, the warnings are %q", engine, got)
		}
	}
}

func TestEnvApplyBehindAnotherShapeKeepsTheReplicas(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"), service("worker"))
	scale, single, apply := fsm.NewID(), s.createCommand(fsm.DefaultSpec()), fsm.NewID()
	s.apply(fsm.ProjectConfigure{ID: scale, Project: "shop", Services: []fsm.ServiceUpdate{{Name: "worker", Replicas: new(fsm.Replicas(3))}}}, scale)
	s.Must(t, single)
	s.Run(t, single.ID, "n1", func(*fsm.Deployment, *fsm.StepReport) {
		if s.State().Deployment(apply) == nil {
			s.Must(t, fsm.DeploymentRollback{ID: apply, Project: "shop", Variables: true})
		}
	})
	if s.run(apply, service("web"), service("worker")); s.State().ReplicasOf(s.live(), "worker") != 3 {
		t.Errorf("the live deployment has %+v", s.live().Members)
	}
}

func TestDeploymentQueuedBehindAnAddKeepsIt(t *testing.T) {
	s := newShop(t)
	s.deploy()
	add, next := s.addCommand(attach.Options{}), s.createCommand(fsm.DefaultSpec())
	s.Must(t, add, next)
	s.run(add.ID)
	db := s.service("db")
	s.run(next.ID)
	s.requireConnected("the queued deployment", db, "")
}

func TestApplicationWaitsForTheDatabaseAndSurvivesAFailedAdd(t *testing.T) {
	s := newShop(t)
	before, b := s.deploy(), s.addCommand(attach.Options{})
	s.Must(t, b)
	d := s.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Service == "" {
			t.Fatal("the application was started before the database was healthy")
		}
		if w.Phase == fsm.PhaseHealthCheck {
			r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Unhealthy, Message: "no response"}
		}
	})
	if d.Status != fsm.StatusFailed || s.live().ID != before.ID || d.Database != nil {
		t.Fatalf("the add is %s, and #%d is live", d.Status, s.live().Number)
	}
	s.requireConnected("a second add", s.add(attach.Options{}), "")
}

func TestAddToComposeRestartsOnlyTheServicesThatGetTheURL(t *testing.T) {
	s := newShop(t)
	job := service("report")
	job.OneShot, job.Spec.Jobs = true, []fsm.JobSpec{{Name: "report", Command: []string{"report"}}}
	job.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	s.deploy(service("web"), service("legacy", "DATABASE_URL", "own"), postgresService("postgres:15"), job)
	legacy, pg, b := s.service("legacy"), s.service("pg"), s.addCommand(attach.Options{})
	d, err := b.Derive(s.State())
	if err != nil {
		t.Fatal(err)
	}
	requireChanges(t, deploy.DatabaseChanges(s.State(), d, true), "add the database db from postgres:17-bookworm", "service legacy sets its own DATABASE_URL",
		"set DATABASE_URL in service report", "restart service web with DATABASE_URL")
	s.apply(b, b.ID)
	s.requireConnected("the add", s.service("db"), "web", "report")
	if s.service("legacy").ID != legacy.ID || s.service("pg").ID != pg.ID || s.State().Job("shop", "report").Deployment != s.service("report").ID {
		t.Fatal("a service that does not get the URL was restarted, or the job runs without it")
	}
}

func requireChanges(t *testing.T, changes []api.PlanChange, want ...string) {
	t.Helper()
	if !slices.EqualFunc(changes, want, func(c api.PlanChange, text string) bool { return strings.Contains(c.Message, text) }) {
		t.Fatalf("the plan is %+v, want %q", changes, want)
	}
}

func TestPlansLeaveTheDatabaseOut(t *testing.T) {
	s := newShop(t)
	before := s.deploy()
	s.add(attach.Options{})
	s.deploy()
	state := s.State()
	inherited := deploy.Inherit(state, s.live(), false)
	requireChanges(t, deploy.NewDraft(state, api.Deploy{Complete: true}, s.createCommand(inherited.Spec), "", nil).Changes(state))
	requireChanges(t, deploy.WithServices(state, nil, s.live(), []string{"web"}))
	rollback, err := state.Redeployment(state.Project("shop"), fsm.DeploymentRollback{Target: before.ID})
	if err != nil {
		t.Fatal(err)
	}
	requireChanges(t, deploy.Redeployment(rollback).Changes(state))
}

func TestRemoveAndRecover(t *testing.T) {
	for name, services := range map[string][]fsm.Service{"": nil, "web": {service("web")}} {
		s := newShop(t)
		s.deploy(services...)
		old := s.add(attach.Options{})
		connected, app := s.live(), s.service(name)
		s.remove("")
		trash := s.State().Trash()
		if s.service("db") != nil || s.service(name).ID != app.ID || len(trash) != 1 || trash[0].Name != "db-data" || s.State().Deployment(old.ID).Live() {
			t.Fatalf("%q: after the removal, the services are %+v and the trash is %+v", name, s.live().Members, trash)
		}
		if s.rollback(fsm.DeploymentRollback{Target: connected.ID}); s.service("db") != nil || url(s.service(name)) != "" {
			t.Fatalf("%q: a rollback brought back the database or its URL", name)
		}

		add := s.addCommand(attach.Options{})
		add.ReuseVolume = true
		s.requireRefused(add, errs.NotFound, "restore it from the trash")
		s.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{trash[0].ID}})
		s.requireRefused(s.addCommand(attach.Options{}), errs.Exists, "--reuse-volume")
		s.apply(add, add.ID)
		db := s.service("db")
		if s.requireConnected("the recovery", db, name); url(db) == url(old) || len(s.State().Trash()) != 0 {
			t.Fatalf("%q: the database kept its password, or its data is still in the trash", name)
		}
		s.rollback(fsm.DeploymentRollback{Target: connected.ID})
		s.requireConnected("a rollback to the removed database's URL", db, name)
	}
}

func TestAStoppedApplicationIsStoppedAlthoughItsDatabaseRuns(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{})
	old := s.deploy()
	s.deploy()
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
	state := s.State()
	if err := state.CheckOnDemand(state.OnDemandWorkload(state.Deployment(old.ID))); err == nil || !strings.Contains(err.Error(), "stopped") {
		t.Errorf("starting an old deployment on demand returns %v", err)
	}
	if reason, down := state.WithServices(s.live()).NotRunning(); reason != "the application is stopped" || down {
		t.Errorf("it is not running because %q; down: %t", reason, down)
	}

	s.Must(t, fsm.ProjectStop{Project: "shop"})
	next, err := s.State().Derive(s.State().Project("shop"), fsm.OperationStart, fsm.NamedServices([]string{"web"}))
	if err != nil {
		t.Fatal(err)
	}
	if got := deploy.Warnings(deploy.OperationChanges(s.State(), next)); len(got) != 1 || !strings.Contains(got[0], "db stays stopped") {
		t.Errorf("starting only the application warns of %q", got)
	}
}

func TestStopStartAndRestartByName(t *testing.T) {
	s := newShop(t)
	s.deploy()
	db := s.add(attach.Options{})
	app, id := s.service(""), fsm.NewID()
	if s.apply(fsm.ProjectRestart{ID: id, Project: "shop", Services: []string{"db"}}, id); s.service("").ID != app.ID || s.service("db").ID == db.ID {
		t.Fatal("restarting the database did not replace it alone")
	}
	id = fsm.NewID()
	s.apply(fsm.ProjectConfigure{ID: id, Project: "shop", Services: []fsm.ServiceUpdate{{Name: "db", Resources: &fsm.Resources{Memory: 1 << 30}}}}, id)
	db = s.service("db")
	s.deploy()
	if s.requireConnected("a deployment", db, ""); db.Spec.Container.Resources.Memory != 1<<30 {
		t.Fatal("the database's memory limit was not set")
	}
	s.requireRefused(fsm.ProjectConfigure{ID: fsm.NewID(), Project: "shop", Services: []fsm.ServiceUpdate{{Name: "db", Replicas: new(fsm.Replicas(2))}}}, errs.Invalid, "--replicated")

	if s.Must(t, fsm.ProjectStop{Project: "shop"}); !s.State().Project("shop").Stopped() || !s.service("db").Stopped {
		t.Fatal("stopping the project left the database running")
	}
	id = fsm.NewID()
	if s.apply(fsm.ProjectStart{ID: id, Project: "shop", Services: []string{"db"}}, id); s.service("db").Stopped || !s.service("").Stopped {
		t.Fatal("starting the database did not start it alone")
	}
	db, id = s.service("db"), fsm.NewID()
	s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
	s.requireConnected("a start", db, "")
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	if s.deploy(); s.service("db").Stopped || s.service("").Stopped {
		t.Fatal("deploying a stopped project did not start both services")
	}
}

func TestCommandsAddressTheApplicationByDefault(t *testing.T) {
	for name, services := range map[string][]fsm.Service{"": nil, "web": {service("web")}} {
		s := newShop(t)
		s.deploy(services...)
		s.add(attach.Options{})
		for asked, want := range map[string]string{"": name, "db": "db"} {
			if r, err := exec.Select(s.State(), exec.Run, api.ExecTarget{Project: "shop", Service: asked}); err != nil || r.Workload.Service != want {
				t.Errorf("service %q of %q: %+v, %v", asked, name, r.Workload, err)
			}
		}
		id := fsm.NewID()
		if s.apply(fsm.ProjectConfigure{ID: id, Project: "shop", Services: []fsm.ServiceUpdate{{Replicas: new(fsm.Replicas(2))}}}, id); s.State().ReplicasOf(s.live(), name) != 2 {
			t.Errorf("scaling %q without a name did not scale it", name)
		}
	}
}

func TestPreviewGetsItsOwnDatabase(t *testing.T) {
	for name, services := range map[string][]fsm.Service{"": nil, "web": {service("web")}} {
		s := newShop(t)
		s.deploy(services...)
		db := s.add(attach.Options{})
		spec := deploy.Inherit(s.State(), s.live(), true).Spec
		spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
		b := s.createCommand(spec)
		b.Preview = true
		preview := s.apply(b, b.ID, services...)
		own, app := s.State().Workload(preview, "db"), s.State().Workload(preview, name)
		if own == nil || url(app) != url(own) || !own.Spec.Container.Volumes[0].OfPreview() || name == "" && !s.State().TasksIsolated(app) {
			t.Fatalf("%q: the preview has the database %+v", name, own)
		}
		for _, w := range s.State().WithWorkloads(preview) {
			for variable, value := range w.Spec.Env {
				for _, secret := range []string{"POSTGRES_PASSWORD", fsm.DatabasePasswordVariable} {
					if strings.Contains(string(value.Box), string(db.Spec.Env[secret].Box)) {
						t.Errorf("%q: %s of the preview has the production password", name, variable)
					}
				}
			}
		}
		s.requireConnected("a preview", db, name)
		s.rollback(fsm.DeploymentRollback{Target: preview.ID}, services...)
		s.requireConnected("a promotion", db, name)
	}
}

func TestPullRequestPreviewKeepsItsOwnDatabase(t *testing.T) {
	s := newShop(t)
	s.deploy()
	db := s.add(attach.Options{})
	s.Must(t, fsm.ProjectHook{Project: "shop", Hook: &fsm.Hook{Secret: fsm.Sealed{Key: "k1", Box: []byte("s")}, Git: fsm.Git{URL: "https://git.example.org/shop.git"}}},
		fsm.PreviewsEnable{Project: "shop"})
	var first *fsm.Deployment
	for i, commit := range []string{"a", "b"} {
		id := fsm.NewID()
		s.Must(t, fsm.PullRequestUpdate{ID: id, Project: "shop", Info: fsm.PullRequestInfo{Provider: fsm.GitHub, Number: 7, Commit: strings.Repeat(commit, 40), UpdatedAt: fsm.Time(i + 1)}})
		preview := s.run(id)
		own := s.State().Workload(preview, "db")
		if own == nil || own.Project != "pr7--shop" || url(own) == url(db) || url(s.State().Workload(preview, "")) != url(own) || first != nil && own.ID != first.ID {
			t.Fatalf("commit %s has the database %+v", commit, own)
		}
		first = own
	}
}

func TestConflictsAreRefusedEarly(t *testing.T) {
	s := newShop(t)
	withDB := s.deploy(service("web"), service("db"))
	s.requireRefused(s.addCommand(attach.Options{}), errs.Exists, "--name db2 --variable DATABASE_URL")
	s.deploy(service("web"))
	s.Must(t, fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"DATABASE_URL": "external"})})
	s.requireRefused(s.addCommand(attach.Options{}), errs.Exists, "--name db --variable DB_URL")
	s.Must(t, fsm.ProjectEnv{Project: "shop", Unset: []string{"DATABASE_URL"}})
	db := s.add(attach.Options{})

	s.requireRefused(s.addCommand(attach.Options{}), errs.Exists, "--name db2 --variable DB2_URL")
	s.requireRefused(s.addCommand(attach.Options{Service: "other", Variable: "OTHER_URL", Image: "redis:7"}), errs.Invalid, "runs redis")
	s.requireRefused(s.addCommand(attach.Options{Service: "other", Variable: "OTHER_URL", Image: "postgres:14"}), errs.Invalid, "version 15 or later")
	s.requireRefused(s.addCommand(attach.Options{Service: "other", Variable: "OTHER_URL", Replicated: true}), errs.Invalid, "requires three nodes")
	s.requireRefused(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Mode: fsm.PostgresReplicated}, errs.Invalid, "requires three nodes")
	s.requireRefused(fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"DATABASE_URL": "x"})}, errs.Conflict, "holds the URL")
	s.requireRefused(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: withDB.ID}, errs.Conflict, "uses the name db")
	spec := fsm.DefaultSpec()
	spec.Env = seal(map[string]string{"DATABASE_URL": "x"})
	s.requireRefused(s.createCommand(spec), errs.Conflict, "holds the URL")

	mounts, aliased := service("web"), service("web")
	mounts.Spec.Container.Volumes, aliased.Spec.Network.Aliases = []fsm.Volume{{Name: "db-data", Path: "/data"}}, []string{"DB"}
	redirected := service("web")
	redirected.Spec.Container.Compose = &fsm.Compose{ExtraHosts: []string{"db:192.0.2.7"}}
	for text, conflicting := range map[string]fsm.Service{"has db in extra_hosts": redirected, "service db uses the name": service("db"), `mounts volume "db-data"`: mounts, "service web uses the name": aliased} {
		b := s.createCommand(fsm.DefaultSpec())
		s.requireFailed(s.try(b, b.ID, conflicting), text)
	}
	b := s.createCommand(fsm.DefaultSpec())
	s.Must(t, b)
	s.requireFailed(s.Run(t, b.ID, "n1", asSite), "a static site cannot be deployed")
	s.requireConnected("the refusals", db, "web")
}

func asSite(w *fsm.Deployment, r *fsm.StepReport) {
	if r.Artifact != nil {
		r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: w.Source.Digest, Manifest: w.Source.Digest}
	}
}

func TestSiteIsRefused(t *testing.T) {
	s := newShop(t)
	b := s.createCommand(fsm.DefaultSpec())
	s.Must(t, b)
	s.Run(t, b.ID, "n1", asSite)
	s.requireRefused(s.addCommand(attach.Options{}), errs.Conflict, "static site")
}

func TestContainerWithVolumesKeepsItsChecks(t *testing.T) {
	s := newShop(t)
	deployWithVolumeAt := func(path string) *fsm.Deployment {
		b := s.createCommand(fsm.DefaultSpec())
		s.Must(t, b)
		return s.Run(t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
			if r.Artifact != nil {
				r.Artifact.Image.Declares = fsm.Declared([]string{path})
			}
			if err := s.State().CheckVolumeChange(w); err != nil && w.Phase == fsm.PhaseCopyingFiles {
				r.Instance, r.Failure = nil, &fsm.Failure{Code: errs.Conflict, Message: err.Error()}
			}
		})
	}
	first := deployWithVolumeAt("/data")
	db := s.add(attach.Options{})
	if got := s.service("").Spec.Container.Volumes; !slices.Equal(got, first.Spec.Container.Volumes) {
		t.Fatalf("the add changed the application's volumes to %v", got)
	}
	if d := deployWithVolumeAt("/moved"); d.Status != fsm.StatusFailed || s.State().RefusedVolumeChange(s.State().Project("shop")) == nil {
		t.Fatalf("a deployment that loses the application's data is %s", d.Status)
	}
	deployWithVolumeAt("/data")
	s.rollback(fsm.DeploymentRollback{Automatic: true}) // as without a database, it needs no confirmation
	s.requireConnected("an automatic rollback", db, "")
}

func TestUpdate(t *testing.T) {
	s := newShop(t)
	s.deploy()
	db := s.add(attach.Options{})
	before, app := s.live(), s.service("")
	update := func(image string) fsm.DatabaseUpdate {
		return fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Image: &fsm.Image{Reference: "docker.io/library/" + image}}
	}
	b := update("postgres:17-bookworm")
	s.apply(b, b.ID)
	s.requireConnected("pulling an unchanged tag", db, "")
	s.requireRefused(update("postgres:18-bookworm"), errs.Conflict, "kontiki db add shop postgres --name db --variable DATABASE_URL --image ")

	b = update("postgres:latest")
	s.Must(t, b)
	s.requireFailed(s.Run(t, b.ID, "n1", func(_ *fsm.Deployment, r *fsm.StepReport) { r.Artifact.Image.PostgresMajor = "18" }), "holds PostgreSQL 17 data")

	b = update("postgres:17.9-bookworm")
	s.apply(b, b.ID)
	if updated := s.service("db"); updated.Source.Image.Reference != b.Image.Reference || url(updated) != url(db) || s.service("").ID != app.ID {
		t.Fatalf("the update restarted the application, or the database is %+v", updated.Source.Image)
	}
	db = s.service("db")
	s.rollback(fsm.DeploymentRollback{Target: before.ID})
	s.requireConnected("a rollback to before the update", db, "")
}

func TestMajorVersionInComposeFile(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"), postgresService("postgres:15.4"))
	s.deploy(service("web"), postgresService("postgres:15.8-bookworm"))
	b := s.createCommand(fsm.DefaultSpec())
	s.requireFailed(s.try(b, b.ID, service("web"), postgresService("postgres:17")), "holds PostgreSQL 15 data, which PostgreSQL 17 cannot open")
	refused := s.State().RefusedVolumeChange(s.State().Project("shop"))
	s.Must(t, fsm.VolumeAcceptChange{Project: "shop", Deployment: refused.ID})
	b = s.createCommand(fsm.DefaultSpec())
	s.requireFailed(s.try(b, b.ID, service("web"), postgresService("postgres:16")), "PostgreSQL 16 cannot open")
	s.deploy(service("web"), postgresService("postgres:17"))
	supervised := postgresService("pgautoupgrade:18")
	supervised.Spec.Container.Postgres, supervised.Spec.Health.Type = fsm.PostgresArchived, ""
	b = s.createCommand(fsm.DefaultSpec())
	s.requireFailed(s.try(b, b.ID, service("web"), supervised), "PostgreSQL 18 cannot open")
	s.deploy(service("web"), postgresService("pgautoupgrade:18"))
}

// The steps are those of the manual's major upgrade.
func TestJobStaysStoppedDuringAMajorUpgrade(t *testing.T) {
	for _, compose := range []bool{false, true} {
		s := newShop(t)
		spec, job := fsm.DefaultSpec(), service("cleanup")
		job.OneShot, job.Spec.Jobs = true, []fsm.JobSpec{{Name: "cleanup", Command: []string{"cleanup"}}}
		job.Spec.Container.Compose = nil
		services := []fsm.Service{job, service("web")}
		if !compose {
			spec.Jobs, services = job.Spec.Jobs, nil
		}
		deploy := func() {
			b := s.createCommand(spec)
			s.apply(b, b.ID, services...)
		}
		deploy()
		s.add(attach.Options{Image: "postgres:16-bookworm"})
		s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web", "cleanup"}})
		s.remove("")
		db := s.add(attach.Options{})
		if deploy(); !s.service(map[bool]string{true: "web"}[compose]).Stopped { // such as a push
			t.Fatalf("compose %t: the application started before the import", compose)
		}
		run := fsm.JobStart{Project: "shop", Job: "cleanup", ID: fsm.NewID()}
		s.requireRefused(run, errs.Conflict, "kontiki start shop cleanup")
		id := fsm.NewID()
		s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
		if s.Must(t, run); url(s.State().Deployment(s.State().JobRun(run.ID).Deployment)) != url(db) {
			t.Errorf("compose %t: the job does not use the new database", compose)
		}
	}
}

func TestAStoppedContainerMigratesWhenItStarts(t *testing.T) {
	s, spec := newShop(t), fsm.DefaultSpec()
	b := s.createCommand(spec)
	s.apply(b, b.ID)
	s.add(attach.Options{})
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
	spec.Container.Release, spec.Jobs = []fsm.ReleaseCommand{{Command: []string{"migrate"}}}, []fsm.JobSpec{{Name: "report", Command: []string{"report"}}}
	b = s.createCommand(spec)
	s.apply(b, b.ID)
	jobWaits := func() bool { return s.State().JobNode(s.State().Job("shop", "report"), "") == "" }
	if app := s.service(""); !app.Stopped || app.Tasks.Done != 0 || !jobWaits() {
		t.Fatalf("stopped: %t, after %d migrations; the job waits: %t", app.Stopped, app.Tasks.Done, jobWaits())
	}
	id := fsm.NewID()
	s.apply(fsm.DeploymentRollback{ID: id, Project: "shop", Variables: true}, id)
	id = fsm.NewID()
	s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
	if app := s.service(""); app.Stopped || s.State().TaskCount(app) != 1 || jobWaits() {
		t.Errorf("stopped: %t, with %d migrations; the job waits: %t", app.Stopped, s.State().TaskCount(app), jobWaits())
	}
}

func TestMajorOfTag(t *testing.T) {
	for image, want := range map[string]string{"postgres:17": "17", "postgres:16.2-alpine3.19": "16", "postgres:18beta1": "18", "postgis/postgis:15-3.4": "15",
		"pgvector/pgvector:0.8.0-pg17": "17", "timescale/timescaledb:latest-pg16": "16", "localhost:15/postgres": "", "postgres:bookworm": "", "postgres:2024-01": ""} {
		if got := fsm.PostgresMajorOfTag(image); got != want {
			t.Errorf("%s has the version %q, want %q", image, got, want)
		}
	}
}

func TestProjectRestoreKeepsTheDatabaseAttached(t *testing.T) {
	s := newShop(t)
	s.deploy()
	want := url(s.add(attach.Options{}))
	exported, err := s.State().ExportProject("shop")
	if err != nil {
		t.Fatal(err)
	}
	if exported, err = fsm.DecodeProjectImport(exported.Encode()); err != nil {
		t.Fatal(err)
	}
	exported.ID, s = fsm.NewID(), newShop(t)
	s.Must(t, exported)
	if db := s.service("db"); url(db) != want || db.Variable() != "DATABASE_URL" || db.Spec.Container.Postgres != fsm.PostgresArchived || len(s.live().OwnEnv()) != 0 {
		t.Fatalf("the restored database is %+v", db)
	}
	s.requireConnected("a restore", s.service("db"), "")
}

func TestKeyRotationReachesAQueuedDatabase(t *testing.T) {
	s := newShop(t)
	b := s.addCommand(attach.Options{})
	rotated := fsm.Sealed{Key: "k2", Box: []byte("rotated")}
	s.Must(t, b, fsm.SecretKey{Key: "k2"}, fsm.SecretReseal{Object: "attaching:" + b.ID, Values: []fsm.Reseal{{Name: "DATABASE_URL", Old: b.Database.Spec.Env["DATABASE_URL"], New: rotated}}})
	if s.run(b.ID); url(s.service("db")) != "rotated" {
		t.Fatal("the database has the value of the old key")
	}
}

func TestDefinitionsKeepPasswordsOutOfArguments(t *testing.T) {
	for _, engine := range []fsm.DatabaseEngine{fsm.EnginePostgres, fsm.EngineMariaDB, fsm.EngineRedis} {
		d, err := attach.Define(attach.Options{Engine: engine})
		if err != nil {
			t.Fatal(err)
		}
		arguments, passwords := strings.Join(slices.Concat(d.Spec.Container.Command, d.Spec.Health.Command), " "), 0
		for name, value := range d.Env {
			if strings.HasSuffix(name, "PASSWORD") {
				if passwords++; len(value) < 26 || strings.Contains(arguments, value) || strings.Contains(d.Env[d.Variable], value) == (name == "POSTGRES_PASSWORD" || name == "MARIADB_ROOT_PASSWORD") {
					t.Errorf("%s: %s is short or in an argument, or the URL has the wrong password", engine, name)
				}
			}
		}
		if passwords == 0 {
			t.Errorf("%s has no password", engine)
		}
		newShop(t).add(attach.Options{Engine: engine})
	}
	for _, o := range []attach.Options{{Engine: "oracle"}, {Engine: fsm.EngineRedis, Replicated: true}, {Engine: fsm.EnginePostgres, Variable: "POSTGRES_PASSWORD"},
		{Engine: fsm.EnginePostgres, Service: "My DB"}, {Engine: fsm.EnginePostgres, Variable: "1"}} {
		if _, err := attach.Define(o); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

// The tag latest does not tell the version, so its database has the layout of PostgreSQL 17 also after the tag is pinned.
func TestADatabaseKeepsItsLayoutWhenItsTagChanges(t *testing.T) {
	s := newShop(t)
	db := *s.add(attach.Options{Image: "docker.io/library/postgres:latest"})
	const pinned = "docker.io/library/postgres:18-trixie"
	db.Source.Image = &fsm.Image{Reference: pinned}
	preview, err := attach.Copy(&db)
	if err != nil {
		t.Fatal(err)
	}
	o, err := attach.Options{Engine: fsm.EnginePostgres, Image: pinned}.Reusing(s.State().Project("shop"))
	if err != nil {
		t.Fatal(err)
	}
	reused, err := attach.Define(o)
	for _, d := range []attach.Definition{preview, reused} {
		if want := db.Spec.Container.Volumes; err != nil || !slices.Equal(d.Spec.Container.Volumes, want) || d.Env["PGDATA"] != want[0].Path {
			t.Errorf("got %+v with PGDATA=%s, %v", d.Spec.Container.Volumes, d.Env["PGDATA"], err)
		}
	}
}
