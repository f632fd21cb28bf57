package attach_test

import (
	"fmt"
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

func TestVolumeIsReusedOnlyByADatabaseThatFindsItsData(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{})
	s.remove("")
	s.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{s.State().Trash()[0].ID}})
	s.requireRefused(s.reuse(attach.Options{Image: "postgres:18-bookworm"}), errs.Exists, "was mounted at /var/lib/postgresql/data")
	s.requireRefused(s.reuse(attach.Options{Engine: fsm.EngineMariaDB}), errs.Exists, "keeps its data in /var/lib/mysql")
	s.requireRefused(s.reuse(attach.Options{Image: "postgres:16-bookworm"}), errs.Exists, "written by postgres:17-bookworm")
	b := s.reuse(attach.Options{Image: "postgres:17.6-bookworm"})
	s.apply(b, b.ID)

	s = newShop(t)
	declared := postgresService("postgres:17-bookworm")
	declared.Spec.Container.Volumes[0].Name = "db-data"
	s.deploy(service("web"), declared)
	s.deploy(service("web"))
	s.requireRefused(s.addCommand(attach.Options{}), errs.Exists, "service that was not added")
	s.requireRefused(s.reuse(attach.Options{}), errs.Exists, "--name db2")
}

func TestMariaDBRequiresATagThatStaysOnOneSeries(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Engine: fsm.EngineMariaDB})
	for _, tag := range []string{"", ":latest", ":lts", ":lts-noble", ":11", ":11-ubi9"} {
		s.requireRefused(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Image: &fsm.Image{Reference: "docker.io/library/mariadb" + tag}}, errs.Invalid, "names the series")
	}
}

func TestUpdateRefusesAnImageThatCannotOpenTheData(t *testing.T) {
	for engine, images := range map[fsm.DatabaseEngine]map[string]bool{
		fsm.EngineMariaDB: {"mariadb:10.11": false, "mariadb:11.8": false, "mariadb:other": false, "mariadb:11.4.9-noble": true},
		fsm.EngineRedis:   {"redis:6": false, "redis:7.2-alpine": false, "valkey:8": false, "redis:7": true, "redis:8.0": true, "redis:10": true},
	} {
		s := newShop(t)
		s.add(attach.Options{Engine: engine})
		for image, allowed := range images {
			b := fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Image: &fsm.Image{Reference: "docker.io/library/" + image}}
			if !allowed {
				project := map[fsm.DatabaseEngine]string{fsm.EngineRedis: "shop", fsm.EngineMariaDB: "<other-project>"}[engine] // the only service cannot be removed
				s.requireRefused(b, errs.Conflict, "kontiki db add "+project+" "+string(engine))
			} else if _, err := b.Derive(s.State()); err != nil {
				t.Errorf("%s: %v", image, err)
			}
		}
	}
}

func TestAStoppedDatabaseCanGetTheImageThatItsDataRequires(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Engine: fsm.EngineRedis})
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	id, image := fsm.NewID(), "docker.io/library/redis:10"
	s.apply(fsm.DatabaseUpdate{ID: id, Project: "shop", Image: &fsm.Image{Reference: image}}, id)
	if w, err := s.State().AttachedDatabase("shop", ""); err != nil || w.Stopped || w.Source.Image.Reference != image {
		t.Errorf("the database is %+v, %v", w, err)
	}
}

func TestServicesLeaveAnExternalDatabase(t *testing.T) {
	s := newShop(t)
	process := service("worker", "DATABASE_URL", "external")
	process.Spec.Build.Auto = true
	before := s.deploy(service("web", "DATABASE_URL", "external"), process)
	db := s.add(attach.Options{})
	if s.requireConnected("the add", db, "worker"); url(s.service("web")) != "external" {
		t.Fatal("the add replaced a value from the compose file")
	}
	for _, b := range []fsm.DeploymentRollback{{Automatic: true}, {Target: before.ID}} {
		s.deploy(service("web"), service("worker"))
		s.rollback(b)
		s.requireConnected("a rollback", db, "web", "worker")
	}
	s.deploy(service("web"), service("worker"))
	s.rollback(fsm.DeploymentRollback{Target: before.ID, KeepVariables: true}, service("web", "DATABASE_URL", "external"), process)
	s.requireConnected("a rollback with the current variables", db, "web", "worker")
}

func TestAServiceReturnsToTheFormerDatabaseOnlyIfThatIsAccepted(t *testing.T) {
	s, own, former := newShop(t), service("web", "DATABASE_URL", "former"), postgresService("postgres:17")
	s.deploy(own, former)
	s.add(attach.Options{})
	s.deploy(service("web"))
	if refused := s.deployChecked(own, former); refused == nil || !strings.Contains(refused.Error(), "the database db") {
		t.Fatalf("a reverted compose file: got %v", refused)
	}
	s.Must(t, fsm.VolumeAcceptChange{Project: "shop", Deployment: s.State().RefusedVolumeChange(s.State().Project("shop")).ID})
	if refused := s.deployChecked(own, former); refused != nil || url(s.service("web")) != "former" {
		t.Errorf("after accept-change: got %v", refused)
	}
	s.deploy(service("web"))
	if refused := s.deployChecked(service("web", "DATABASE_URL", "pgbouncer"), service("pgbouncer")); refused != nil {
		t.Errorf("a connection pool: got %v", refused)
	}
}

func TestAnOldCommitDoesNotReturnToFormerData(t *testing.T) {
	stores := func(s fsm.Service, name, volume, path string) fsm.Service {
		s.Name, s.Input, s.Spec.Container.Volumes = name, volume, []fsm.Volume{{Name: volume, Path: path}}
		return s
	}
	web, old, next := service("web"), stores(postgresService("postgres:16"), "pg16", "pg16", postgresData), stores(postgresService("postgres:17"), "pg17", "pg17", postgresData)
	cache := stores(service("cache"), "cache", "cache", "/data")
	cache.Image = &fsm.Image{Reference: "redis:7"}
	mongo := stores(service("mongo"), "mongo", "mongo", "/data/db")
	mongo.Image = &fsm.Image{Reference: "mongo:7"}
	links := func(project string) fsm.Service {
		s := service("web")
		s.Input, s.Spec.Network.Links = project, []string{project}
		return s
	}
	type commit = []fsm.Service
	for name, c := range map[string]struct {
		old, next commit
		add       bool
		want      string
	}{
		"an added database":           {commit{web, old}, commit{web}, true, "written to the database db"},
		"another server":              {commit{web, old, next}, commit{web, next}, false, "written to the database pg17"},
		"a renamed volume":            {commit{stores(web, "web", "uploads", "/uploads")}, commit{stores(web, "web", "media", "/media")}, false, "written to volume media"},
		"a removal that's undone":     {commit{web, old, cache}, commit{web, cache}, false, ""},
		"another engine":              {commit{web, old, mongo}, commit{web, old}, false, ""},
		"a link that is not returned": {commit{web, old}, commit{links("other")}, false, ""},
		"a linked database":           {commit{web, old}, commit{links("data")}, false, "the database of project data"},
		"an unmounted volume":         {commit{stores(web, "web", "uploads", "/uploads")}, commit{web}, false, ""},
	} {
		s := newShop(t)
		for project, back := range map[string][]string{"data": {"shop"}, "other": nil} {
			b, db := s.createCommand(fsm.DefaultSpec()), postgresService("postgres:17")
			b.Project, db.Spec.Network.Links = project, back
			s.apply(b, b.ID, db)
		}
		if s.deploy(c.old...); c.add {
			s.add(attach.Options{})
		}
		if refused := s.deployChecked(c.next...); refused != nil {
			t.Fatalf("%s: the new commit: %v", name, refused)
		}
		refused := s.deployChecked(c.old...)
		if (refused == nil) != (c.want == "") || refused != nil && !strings.Contains(refused.Error(), c.want) {
			t.Errorf("%s: got %v", name, refused)
		} else if refused != nil {
			s.Must(t, fsm.VolumeAcceptChange{Project: "shop", Deployment: s.State().RefusedVolumeChange(s.State().Project("shop")).ID})
			if refused := s.deployChecked(c.old...); refused != nil {
				t.Errorf("%s: after accept-change: %v", name, refused)
			}
		}
	}
}

func TestARefusedDeploymentRunsNoMigration(t *testing.T) {
	s, migrate := newShop(t), service("migrate")
	migrate.OneShot, migrate.Spec.Container.Compose = true, nil
	web := func(volume string) fsm.Service {
		w := service("web")
		w.Input, w.Spec.Container.Volumes = volume, []fsm.Volume{{Name: volume, Path: "/" + volume}}
		w.DependsOn = []fsm.Dependency{{Service: "migrate", Condition: fsm.ServiceCompleted}}
		return w
	}
	s.deploy(migrate, web("uploads"))
	s.deploy(migrate, web("media"))
	refused := s.deployChecked(migrate, web("uploads"))
	pending := s.State().RefusedVolumeChange(s.State().Project("shop"))
	if refused == nil || pending == nil || s.State().Workload(s.State().Owner(pending), "migrate").Status != fsm.StatusFailed {
		t.Fatalf("got %v, and the change %+v", refused, pending)
	}
	s.Must(t, fsm.VolumeAcceptChange{Project: "shop", Deployment: pending.ID})
	if refused := s.deployChecked(migrate, web("uploads")); refused != nil {
		t.Errorf("after accept-change: %v", refused)
	}
}

func TestNoAutomaticRollbackToTheFormerDatabase(t *testing.T) {
	for image, path := range map[string]string{"postgres:17": postgresData, "mysql:8": "/var/lib/mysql", "mongo:7": "/data/db"} {
		s := newShop(t)
		former := service("old")
		former.Image, former.Spec.Container.Volumes = &fsm.Image{Reference: image}, []fsm.Volume{{Name: "old", Path: path}}
		s.deploy(service("web", "DSN", "old"), former)
		s.add(attach.Options{})
		s.deploy(service("web"))
		if err := s.State().CheckAutomaticRollback(s.service("web")); err == nil || !strings.Contains(err.Error(), "former database") {
			t.Errorf("%s: got %v", image, err)
		}
	}
}

func TestNoAutomaticRollbackToAVolumeThatAHostPathHasReplaced(t *testing.T) {
	s, db := newShop(t), postgresService("postgres:17")
	s.deploy(service("web"), db)
	s.Must(t, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	db.Input, db.Spec.Container.Volumes, db.Spec.Container.Runtime.Mounts = "host", nil, []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: postgresData}}
	s.deploy(service("web"), db)
	if err := s.State().CheckAutomaticRollback(s.service("web")); err == nil || !strings.Contains(err.Error(), "without its current data") {
		t.Errorf("got %v", err)
	}
}

func TestARollbackDoesNotReturnToAnOutdatedAppendOnlyFile(t *testing.T) {
	s, redis := newShop(t), service("cache")
	redis.Image, redis.Spec.Container.Volumes = &fsm.Image{Reference: "redis:7"}, []fsm.Volume{{Name: "data", Path: "/data"}}
	for _, redis.Input = range []string{"yes", "no"} {
		redis.Spec.Container.Command = []string{"--appendonly", redis.Input}
		s.deploy(service("web"), redis)
	}
	if err := s.State().CheckAutomaticRollback(s.service("web")); err == nil || !strings.Contains(err.Error(), "--appendonly") {
		t.Errorf("an automatic rollback: got %v", err)
	}
	rollBack := func() *fsm.Deployment { // as a node does
		id := fsm.NewID()
		s.Must(t, fsm.DeploymentRollback{ID: id, Project: "shop"})
		return s.Run(t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
			if err := s.State().CheckVolumeChange(w); err != nil && r.Phase == fsm.PhaseCopyingFiles {
				*r = fsm.StepReport{StepKey: r.StepKey, Failure: &fsm.Failure{Phase: r.Phase, Node: "n1", Code: errs.Conflict, Message: err.Error()}}
			}
		})
	}
	if d := rollBack(); d.Failure == nil || !strings.Contains(d.Failure.Message, "--appendonly") {
		t.Fatalf("the rollback is %s: %+v", d.Status, d.Failure)
	}
	s.acceptChange()
	if d := rollBack(); d.Status != fsm.StatusActive {
		t.Errorf("an accepted rollback is %s: %+v", d.Status, d.Failure)
	}
}

func TestNoAutomaticRollbackStartsAStoppedService(t *testing.T) {
	for _, stop := range []bool{false, true} {
		s := newShop(t)
		if s.deploy(service("web"), service("worker")); stop {
			s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"worker"}})
		}
		s.deploy(service("web"))
		if err := s.State().CheckAutomaticRollback(s.service("web")); (err != nil) != stop {
			t.Errorf("with stop = %t: %v", stop, err)
		}
	}
}

func TestNoAutomaticRollbackToAFormerPassword(t *testing.T) {
	s := newShop(t)
	s.deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1")...)
	for _, changed := range []bool{false, true} {
		if changed {
			s.Must(t, fsm.ProjectEnv{Project: "shop", Set: seal(map[string]string{"PASSWORD": "new"})})
		}
		version := fmt.Sprint(changed)
		s.deploy(fsmtest.PostgresServices(fsm.PostgresArchived, version, version)...)
		if err := s.State().CheckAutomaticRollback(s.service("web")); (err != nil) != changed {
			t.Errorf("changed variables: %t: %v", changed, err)
		}
	}
}

func TestOnlyAClusterRoleLearnsOfADeletedProjectsData(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{})
	for _, step := range []fsm.Body{fsm.ProjectDelete{Name: "shop"}, fsm.ProjectCreate{Name: "shop"}} {
		s.Must(t, step)
		add := s.addCommand(attach.Options{})
		add.Create = true
		d, err := add.Derive(s.State())
		if err != nil {
			t.Fatal(err)
		}
		for _, clusterWide := range []bool{false, true} {
			if plan := fmt.Sprint(deploy.DatabaseChanges(s.State(), d, clusterWide)); strings.Contains(plan, "is in the trash") != clusterWide {
				t.Errorf("after %s, with a cluster role: %t; the plan is %s", step.Kind(), clusterWide, plan)
			}
		}
	}
}

func requireWarning(t *testing.T, changes []api.PlanChange, text string) {
	t.Helper()
	if !slices.ContainsFunc(deploy.Warnings(changes), func(w string) bool { return strings.Contains(w, text) }) {
		t.Errorf("the plan is %+v, want a warning with %q", changes, text)
	}
}

func (s shop) planAdd(o attach.Options) []api.PlanChange {
	s.t.Helper()
	d, err := s.addCommand(o).Derive(s.State())
	if err != nil {
		s.t.Fatal(err)
	}
	return deploy.DatabaseChanges(s.State(), d, true)
}

func TestPlanOfAnAddSaysWhatIsLeftToDo(t *testing.T) {
	s := newShop(t)
	if warnings := deploy.Warnings(s.planAdd(attach.Options{})); len(warnings) > 0 {
		t.Errorf("a new project has the warnings %q", warnings)
	}
	requireWarning(t, s.planAdd(attach.Options{Image: "postgres:17"}), "names no Debian release")
	spec := fsm.DefaultSpec()
	spec.Snapshots.Off = true
	b := s.createCommand(spec)
	s.apply(b, b.ID)
	requireWarning(t, s.planAdd(attach.Options{}), "no scheduled snapshots")
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	requireWarning(t, s.planAdd(attach.Options{}), "kontiki start shop")
}

func TestPlansWarnOfValuesWithARemovedDatabasesURL(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{})
	before := s.deploy(service("web"))
	s.remove("")
	requireWarning(t, s.planAdd(attach.Options{}), "refer to ${DATABASE_URL}")
	s.add(attach.Options{})
	rollback, err := s.State().Redeployment(s.State().Project("shop"), fsm.DeploymentRollback{Target: before.ID})
	if err != nil {
		t.Fatal(err)
	}
	requireWarning(t, deploy.Redeployment(rollback).Changes(s.State()), "refer to ${DATABASE_URL}")
}

func TestSidecarIsNotADatabase(t *testing.T) {
	for _, c := range []struct {
		image, entrypoint, command string
		server                     bool
	}{
		{"postgres", "", "", true},
		{"postgres", "", "-c max_connections=200", true},
		{"postgres", "", "postgres -c fsync=on", true},
		{"postgres", "/wrapper.sh", "postgres", true},
		{"postgres", "sh -c", "A=b exec docker-entrypoint.sh postgres", true},
		{"mariadb", "", "mysqld --skip-name-resolve", true},
		{"redis", "", "/etc/redis.conf", true},
		{"redis", "", "sh -c redis-server --appendonly yes", true},
		{"postgres", "", "sleep infinity", false},
		{"postgres", "/backup.sh", "", false},
		{"postgres", "pg_dump", "-h postgres", false},
		{"postgres", "sh -c", "while true; do pg_dump -h postgres -U postgres postgres; done", false},
		{"redis", "", "redis-cli -h redis monitor", false},
	} {
		container := fsm.Container{Command: strings.Fields(c.command), Runtime: fsm.Runtime{Entrypoint: strings.Fields(c.entrypoint)}}
		if got := container.DatabaseEngine(&fsm.Image{Reference: c.image}); (got != "") != c.server {
			t.Errorf("%+v runs %q", c, got)
		}
	}

	s := newShop(t)
	wrapped, backup := postgresService("postgres:17"), postgresService("postgres:17")
	wrapped.Spec.Container.Command, backup.Spec.Container.Command = []string{"/start.sh"}, []string{"/backup.sh"}
	backup.Name, backup.Spec.Container.Volumes = "backup", []fsm.Volume{{Name: "dumps", Path: "/dumps"}}
	s.deploy(service("web"), wrapped, backup)
	if db, err := s.State().Database(s.State().Project("shop"), ""); err != nil || db.Service != "pg" {
		t.Fatalf("the only database is %q: %v", db.Service, err)
	}
	s.requireConnected("the add", s.add(attach.Options{}), "web", "backup")
}

func TestSnapshotOfOneVolume(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{})
	s.requireRefused(fsm.SnapshotCreate{Project: "shop", Volume: "other"}, errs.Conflict, "no volumes in use")
	if nodes, err := (fsm.SnapshotCreate{Project: "shop", Volume: "db-data"}).Nodes(s.State()); err != nil || !slices.Equal(nodes, []string{"n1"}) {
		t.Errorf("got %v, %v", nodes, err)
	}
}

func TestPlanOfAnAddNamesTheDataInTheTrash(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{})
	s.remove("")
	requireWarning(t, s.planAdd(attach.Options{}), "kontiki volume trash restore "+s.State().Trash()[0].ID)
}

func TestAnOlderProjectGetsSnapshotsWithItsDatabase(t *testing.T) {
	s := shop{fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker}), t}
	s.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.ProjectCreate{Name: "shop"}, fsm.ClusterLevel{Level: fsm.LevelNewest})
	s.deploy()
	scheduled := func() bool { return s.State().SnapshotPolicy(s.State().Project("shop")).Enabled() }
	planned := slices.ContainsFunc(s.planAdd(attach.Options{}), func(c api.PlanChange) bool { return strings.Contains(c.Message, "every hour") })
	before := scheduled()
	if s.add(attach.Options{}); before || !planned || !scheduled() {
		t.Errorf("scheduled before: %t, in the plan: %t, scheduled after: %t", before, planned, scheduled())
	}
}

func TestNoAttachedDatabaseIsRestoredIntoAFork(t *testing.T) {
	s := newShop(t)
	s.add(attach.Options{Engine: fsm.EngineRedis})
	s.Must(t, fsm.SnapshotCreate{Project: "shop"})
	s.Must(t, fsm.SnapshotReport{Ref: s.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	s.requireRefused(fsm.RestoreStart{ID: fsm.NewID(), Project: "pr7--shop", Source: "shop", Snapshot: 1}, errs.Forbidden, "fork")
	s.deploy()
	s.remove("redis")
	s.requireRefused(fsm.RestoreStart{ID: fsm.NewID(), Project: "pr7--shop", Source: "shop", Snapshot: 1}, errs.Forbidden, "fork")
}

func TestNoDeclaredDatabaseIsRestoredIntoAFork(t *testing.T) {
	s := newShop(t)
	s.deploy(postgresService("postgres:17"))
	s.Must(t, fsm.SnapshotCreate{Project: "shop"})
	s.Must(t, fsm.SnapshotReport{Ref: s.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	s.requireRefused(fsm.RestoreStart{ID: fsm.NewID(), Project: "pr7--shop", Source: "shop", Snapshot: 1}, errs.Forbidden, "fork")
}

func TestAStoppedDatabaseStartsWithoutReplication(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	s := shop{r.Log, t}
	s.add(attach.Options{Replicated: true})
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	r.Repair()
	id := fsm.NewID()
	s.apply(fsm.DatabaseUpdate{ID: id, Project: "shop", Mode: fsm.PostgresArchived}, id)
	if db := s.service("db"); db.Replicated() || db.Stopped {
		t.Errorf("the database is replicated (%t) or stopped", db.Replicated())
	}
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	s.requireRefused(fsm.DatabaseUpdate{ID: fsm.NewID(), Project: "shop", Mode: fsm.PostgresReplicated}, errs.Conflict, "stopped")
}

func TestADatabaseIsNotRemovedWhileItsPrimaryLeaves(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	s := shop{r.Log, t}
	s.add(attach.Options{Replicated: true})
	s.deploy()
	s.Must(t, fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "db-data", Node: "n1", Secret: fsm.Sealed{Key: "k1", Box: []byte("password")}})
	s.Must(t, fsm.DatabaseAdopt{Group: r.Group().Ref(), SystemID: 7, Platform: "17", Timeline: 1})
	r.Protect("n2", "n3")
	s.Must(t, fsm.NodeRemove{ID: "n1"})
	s.requireRefused(fsm.DatabaseRemove{ID: fsm.NewID(), Project: "shop", Service: "db"}, errs.Conflict, "is leaving or has left")
}

func TestRemovingADatabaseWhoseVolumeIsMissingKeepsItsBackup(t *testing.T) {
	s, id, digest := newShop(t), fsm.NewID(), "sha256:"+strings.Repeat("a", 64)
	s.deploy()
	s.add(attach.Options{})
	settings := s.State().Settings()
	settings.BackupTo, settings.BackupRecipients = "/backups", []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}
	s.Must(t, fsm.SettingsPut{From: s.State().Cluster().ModifyIndex, Settings: settings}, fsm.BackupOrder{ID: id, At: fsm.Now(), Node: "n1", Attempt: 1},
		fsm.BackupReport{ID: id, Attempt: 1, At: fsm.Now(), Size: 10, Digest: digest, Content: &fsm.BackupContent{Volumes: []fsm.BackupVolume{{Project: "shop", Name: "db-data", Size: 9}}}},
		fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "db-data"}}})

	s.Must(t, fsm.VolumesKeep{Project: "shop", Kept: []fsm.KeptVolumes{{Digest: digest, Size: 9, Names: []string{"db-data"}, From: "n1", Holder: "n2"}}})
	s.requireRefused(fsm.DatabaseRemove{ID: fsm.NewID(), Project: "shop"}, errs.Conflict, "being restored")
	s.Must(t, fsm.VolumesKeep{Project: "shop"})
	if s.remove(""); !s.State().BackupHeld(s.State().Backup(id)) {
		t.Error("the only copy can expire")
	}
}

func TestAPartitionedNodeCannotReplicateAnOutdatedVolume(t *testing.T) {
	s := shop{fsmtest.NewReplicated(t, 3).Log, t}
	s.deploy()
	former := s.add(attach.Options{Replicated: true})
	create := fsm.DatabaseGroupCreate{Project: "shop", Service: "db", Volume: "db-data", Node: "n1", Secret: fsm.Sealed{Key: "k1", Box: []byte("password")}, Deployment: former.ID}
	s.remove("")
	db := s.add(attach.Options{Replicated: true})
	s.requireRefused(create, errs.StaleReport, "no longer running")
	create.Deployment = db.ID
	s.requireRefused(create, errs.Conflict, "has been replaced")
	create.Node = "n2"
	s.requireRefused(create, errs.Conflict, "is on node n1")
	create.Node, create.Generation = "n1", s.State().Project("shop").VolumeGeneration("db-data", "n1")
	s.Must(t, create)
}

func TestADatabaseIsAddedAgainWithoutItsLostNode(t *testing.T) {
	s := shop{fsmtest.NewReplicated(t, 3).Log, t}
	s.deploy()
	db := s.add(attach.Options{})
	s.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	if nodes := s.State().VolumeNodes(db); !slices.Equal(nodes, []string{"n1"}) {
		t.Fatalf("the data is on %v", nodes)
	}
	s.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	s.remove("")
	s.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	if nodes := s.State().VolumeNodes(db); len(nodes) > 0 {
		t.Errorf("a new database would wait for %v, which has its former data only in the trash", nodes)
	}
	b := s.addCommand(attach.Options{})
	s.Must(t, b)
	s.Run(t, b.ID, "n2", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Attached != "" && r.Phase == fsm.PhaseHealthCheck {
			*r = fsm.StepReport{StepKey: r.StepKey, Failure: &fsm.Failure{Phase: r.Phase, Node: "n2", Code: errs.Unhealthy, Message: "exited"}}
		}
	})
	s.Must(t, fsm.VolumeKeep{Project: "shop", Deployment: fsm.ChildID(b.ID, "db"), Name: "db-data", Node: "n2"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	if nodes := s.State().VolumeNodes(db); !slices.Equal(nodes, []string{"n2"}) {
		t.Errorf("after the lost node's return, the volume that was created on n2 is expected on %v", nodes)
	}
}

func TestALateReportOfAFailedDeploymentsVolumeKeepsTheGroup(t *testing.T) {
	r := fsmtest.NewReplicated(t, 4)
	s := shop{r.Log, t}
	failed := s.createCommand(fsm.DefaultSpec())
	s.Must(t, failed, fsm.DeploymentCancel{ID: failed.ID})
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	group := r.Group()
	for _, node := range []string{"n2", "n4"} {
		generation := s.State().Project("shop").VolumeGeneration("data", node)
		s.Must(t, fsm.VolumeKeep{Project: "shop", Deployment: failed.ID, Name: "data", Node: node, Generation: generation})
		if trashed := s.State().TrashEntryOf("shop", "data", node, generation) != nil; r.Group() != group || trashed != (node == "n4") {
			t.Fatalf("after the report of %s, its volume is in the trash (%t), and the group is %+v", node, trashed, r.Group())
		}
	}
}

func TestARollbackWarnsOfTheFormerDatabase(t *testing.T) {
	s := newShop(t)
	both := s.deploy(service("web"), postgresService("postgres:17"))
	s.add(attach.Options{})
	for _, want := range []bool{false, true} {
		if want {
			s.deploy(service("web"))
		}
		next, err := s.State().Redeployment(s.State().Project("shop"), fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Target: both.ID})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(deploy.Warnings(deploy.Changes(s.State(), next)), "\n"); strings.Contains(got, "write to this former database") != want {
			t.Errorf("the warnings are %q", got)
		}
	}
}

func TestAnOldCommitWarnsOfTheFormerDatabaseAfterItsSuccessorIsRemoved(t *testing.T) {
	s := newShop(t)
	old := s.deploy(service("web"), postgresService("postgres:17"))
	warnings := func() string {
		live := s.State().ActiveOf(s.State().Project("shop"))
		return strings.Join(deploy.Warnings(deploy.ServiceVolumes(s.State(), live, s.State().VolumeUses(s.State().Deployment(old.ID)), nil)), "\n")
	}
	s.add(attach.Options{})
	if got := warnings(); got != "" {
		t.Errorf("while the database is live, the warnings are %q", got)
	}
	s.deploy(service("web"))
	s.remove("")
	if got := warnings(); !strings.Contains(got, "which #1 used last. Services that reconnect write") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestARecoveryFromAnotherMajorVersionIsRefused(t *testing.T) {
	s := newShop(t)
	s.deploy()
	s.add(attach.Options{Image: "postgres:15-bookworm"})
	base := s.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "db", Volume: "db-data", Archive: "a", Timeline: 1, Time: 1})
	s.remove("")
	s.add(attach.Options{})
	s.requireRefused(fsm.DatabaseRecover{Project: "shop", Volume: "db-data", Target: fsm.PointInTime{Service: "db", Base: base.Number, Time: 2}}, errs.Conflict, "from PostgreSQL 15")
}
