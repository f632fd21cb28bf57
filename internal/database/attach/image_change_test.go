package attach_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func (s shop) tryDeploy(services ...fsm.Service) *fsm.Deployment {
	s.t.Helper()
	b := s.createCommand(fsm.DefaultSpec())
	return s.try(b, b.ID, services...)
}

func (s shop) acceptChange() {
	s.t.Helper()
	s.Must(s.t, fsm.VolumeAcceptChange{Project: "shop", Deployment: s.State().RefusedVolumeChange(s.State().Project("shop")).ID})
}

// deployImage deploys a single container with a volume. Each reference has its own image, which adjust may change.
func (s shop) deployImage(reference, path string, adjust func(*fsm.ImageRef)) *fsm.Deployment {
	s.t.Helper()
	b := s.createCommand(fsm.DefaultSpec())
	b.Source = fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/" + reference}}
	b.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: path}}
	s.Must(s.t, b)
	return s.Run(s.t, b.ID, "n1", func(_ *fsm.Deployment, r *fsm.StepReport) {
		if r.Artifact != nil {
			digest := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(b.ID)))
			r.Artifact.Image = &fsm.ImageRef{ID: digest, Reference: "docker.io/library/db@" + digest, Declares: r.Artifact.Image.Declares}
			if adjust != nil {
				adjust(r.Artifact.Image)
			}
		}
	})
}

const postgresData = "/var/lib/postgresql/data"

// deployPostgres is like deployImage for an image whose variables show the distribution, unless that is "".
func (s shop) deployPostgres(reference, distribution string) *fsm.Deployment {
	s.t.Helper()
	return s.deployImage(reference, postgresData, func(image *fsm.ImageRef) { image.PostgresDistribution = distribution })
}

func TestAnotherCLibraryRequiresAcceptance(t *testing.T) {
	for _, tt := range []struct{ from, fromVariable, to, toVariable, refusal string }{
		{"postgres:16", "", "postgres:16-alpine", "", "PostgreSQL on Debian, and PostgreSQL on alpine"},
		{"postgres:16-bookworm", "", "postgres:16-trixie", "", "on bookworm, and PostgreSQL on trixie"},
		{"postgres:16", "bookworm", "postgres:16", "trixie", "on bookworm, and PostgreSQL on trixie"},
		{"pgautoupgrade:16-alpine", "", "postgres:16", "trixie", "on alpine"},
		{"postgres:16", "bookworm", "postgres:16-bookworm", "bookworm", ""},
		{"postgres:16", "", "postgres:16", "trixie", ""},
		{"timescaledb:latest-pg16", "alpine", "postgres:16-alpine", "alpine", ""},
		{"timescaledb:2.14.2-pg16", "", "timescaledb:2.15.3-pg16", "alpine", ""},
		{"postgres:15", "bookworm", "pgautoupgrade:16-alpine", "alpine", ""},
	} {
		s := newShop(t)
		s.deployPostgres(tt.from, tt.fromVariable)
		d := s.deployPostgres(tt.to, tt.toVariable)
		if tt.refusal != "" {
			s.requireFailed(d, tt.refusal)
			s.acceptChange()
			d = s.deployPostgres(tt.to, tt.toVariable)
		}
		if d.Status != fsm.StatusActive {
			t.Fatalf("%+v: %+v", tt, d.Failure)
		}
		if id := fsm.NewID(); tt.refusal != "" && !strings.HasPrefix(tt.from, "pgautoupgrade") {
			s.requireFailed(s.try(fsm.DeploymentRollback{ID: id, Project: "shop"}, id), "accept-change")
			s.acceptChange()
			s.rollback(fsm.DeploymentRollback{})
		}
	}
}

func TestARestoreIsRefusedOnlyIfItsStartWouldBe(t *testing.T) {
	for _, tt := range []struct{ from, fromVariable, to, toVariable, refusal string }{
		{"timescaledb:2.14.2-pg16", "alpine", "timescaledb:2.15.3-pg16", "alpine", ""},
		{"postgres:16", "alpine", "postgres:16", "alpine", ""},
		{"postgres:16", "bookworm", "postgres:16", "trixie", "PostgreSQL 16 on bookworm, and the database runs 16 on trixie"},
	} {
		s := newShop(t)
		s.deployPostgres(tt.from, tt.fromVariable)
		restore := s.snapshot()
		if s.deployPostgres(tt.to, tt.toVariable); tt.refusal != "" {
			s.acceptChange()
			s.deployPostgres(tt.to, tt.toVariable)
			s.requireRefused(restore, errs.Conflict, tt.refusal)
			continue
		}
		s.Must(t, fsm.ProjectStop{Project: "shop"}, restore)
		for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
			s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
		}
		id := fsm.NewID()
		s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
	}
}

func TestAChangeThatWasAcceptedForAStoppedDatabaseStarts(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"), postgresService("postgres:15"))
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"pg"}})
	s.requireFailed(s.tryDeploy(service("web"), postgresService("postgres:17")), "accept-change")
	s.acceptChange()
	s.deploy(service("web"), postgresService("postgres:17"))
	id := fsm.NewID()
	s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)
}

func TestPostgresInAHostPathIsChecked(t *testing.T) {
	s := newShop(t)
	s.Must(t, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/dumps"})
	dumps := fsm.Mount{Type: fsm.MountHost, Source: "/srv/dumps", Target: "/dumps"}
	deploy := func(image string) *fsm.Deployment {
		pg := postgresService(image)
		pg.Spec.Container.Volumes, pg.Spec.Container.Compose.Mounts = nil, []fsm.Mount{dumps, {Type: fsm.MountHost, Source: "/srv/pg", Target: postgresData}}
		other := postgresService("postgres:15") // shares only the dumps
		other.Name, other.Input, other.Spec.Container.Compose.Mounts = "other", image, []fsm.Mount{dumps}
		return s.tryDeploy(service("web"), pg, other)
	}
	deploy("postgres:16-bookworm")
	s.requireFailed(deploy("postgres:17-bookworm"), `"/srv/pg" holds PostgreSQL 16 data`)
	s.requireFailed(deploy("postgres:16-trixie"), "may sort text differently")
	if s.acceptChange(); deploy("postgres:16-trixie").Status != fsm.StatusActive {
		t.Error("the accepted change is refused")
	}
}

func TestAOneShotUpgradeRequiresAStoppedServer(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"), postgresService("postgres:15"))
	upgrade, next := postgresService("pgautoupgrade:17"), postgresService("postgres:17")
	upgrade.Name, upgrade.OneShot, next.DependsOn = "upgrade", true, []fsm.Dependency{{Service: "upgrade", Condition: fsm.ServiceCompleted}}
	upgrade.Spec.Container.Compose = &fsm.Compose{Worker: true, Restart: fsm.RestartNo}
	for range 2 { // also after the change is accepted
		s.requireFailed(s.tryDeploy(service("web"), next, upgrade), "service upgrade could change the files while the old server is running")
		s.acceptChange()
	}
	s.Must(t, fsm.ProjectStop{Project: "shop"})
	s.deploy(service("web"), next, upgrade)
	if s.deploy(service("web", "A", "b"), next, upgrade); s.service("pg").Stopped { // the service may stay in the file
		t.Error("the database is still stopped")
	}
}

func TestARollbackFollowsARestoredMajorVersion(t *testing.T) {
	s := newShop(t)
	s.deployImage("postgres:15", postgresData, nil)
	restore := s.snapshot()
	s.deployImage("pgautoupgrade:17", postgresData, nil)
	if v := s.State().VolumeSnapshot("shop", 2); v == nil || !strings.Contains(v.WrittenBy["data"].Image, "pgautoupgrade:17") {
		t.Fatalf("the snapshot after the upgrade is %+v", v)
	}
	s.Must(t, fsm.SnapshotDelete{Project: "shop", Number: 2})
	id := fsm.NewID()
	s.requireFailed(s.try(fsm.DeploymentRollback{ID: id, Project: "shop"}, id), "holds PostgreSQL 17 data")
	s.Must(t, fsm.ProjectStop{Project: "shop"}, restore)
	for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
		s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
	}
	s.rollback(fsm.DeploymentRollback{})
}

func TestARollbackOfASingleDatabaseRequiresConfirmation(t *testing.T) {
	for _, tt := range []struct {
		from, to string
		confirm  bool
	}{
		{"mariadb:10.6", "mariadb:11.4", true}, {"mongo:6", "mongo:7", true}, {"redis:7", "redis:7", true},
		{"mysql:8.0.36", "mysql:8.0.40", false}, {"postgres:16.2", "postgres:16.4", false}, {"app:1", "app:2", false},
	} {
		s := newShop(t)
		s.deployImage(tt.from, "/data", nil)
		s.deployImage(tt.to, "/data", nil)
		if tt.confirm {
			s.requireRefused(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop"}, errs.Conflict, "--confirm-stateful")
			s.requireRefused(fsm.DeploymentRollback{ID: fsm.NewID(), Project: "shop", Automatic: true}, errs.Conflict, "--confirm-stateful")
		}
		s.rollback(fsm.DeploymentRollback{ConfirmStateful: tt.confirm})
	}
}

func TestAFailoverNamesTheImageThatWroteItsSnapshot(t *testing.T) {
	s := newShop(t)
	s.deployImage("mariadb:10.6", "/var/lib/mysql", nil)
	s.snapshot()
	s.Must(t, fsm.SnapshotS3Copy{Ref: s.State().VolumeSnapshot("shop", 1).Ref(), S3: "s3://bucket/shop"})
	s.deployImage("mariadb:11.4", "/var/lib/mysql", nil)
	plan := s.State().PlanFailover(s.State().Project("shop"), "n1", "", 1)
	if !slices.ContainsFunc(plan.Warnings(), func(w string) bool { return strings.Contains(w, "written by docker.io/library/mariadb:10.6") }) {
		t.Errorf("the plan is %+v", plan)
	}
}

func TestRestoredDataGetsTheImageThatWroteIt(t *testing.T) {
	for reference, pinned := range map[string]bool{"mariadb:latest": true, "postgres:16": true, "mariadb:11.4": false, "postgres:16-bookworm": false} {
		s := newShop(t)
		live := s.deployImage(reference, "/data", nil)
		if image := s.State().WritersImage(live); image != "" {
			t.Errorf("%s: the live database is pinned to %s", reference, image)
		}
		s.Must(t, fsm.ProjectDelete{Name: "shop"})
		s.Must(t, s.restoreOldest())
		_, digest, _ := strings.Cut(live.Artifact.Image.Reference, "@")
		if image := s.State().WritersImage(live); strings.HasSuffix(image, reference+"@"+digest) != pinned {
			t.Errorf("%s: got the image %q", reference, image)
		}
	}
}

func TestAReplicatedDatabaseIsComparedWithTheImageThatWroteItsData(t *testing.T) {
	services := func(image string, mode fsm.PostgresMode) []fsm.Service {
		db := postgresService(image)
		db.Input, db.Spec.Container.Postgres = image+string(mode), mode
		return []fsm.Service{service("web"), db}
	}
	s := shop{fsmtest.NewReplicated(t, 3).Log, t}
	s.deploy(services("postgres:17-bookworm", "")...)
	restore := s.snapshot()
	s.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"pg"}})
	s.requireFailed(s.tryDeploy(services("postgres:17-trixie", fsm.PostgresReplicated)...), "may sort text differently")
	s.acceptChange()
	s.deploy(services("postgres:17-trixie", fsm.PostgresReplicated)...)
	id := fsm.NewID()
	s.apply(fsm.ProjectStart{ID: id, Project: "shop"}, id)

	s.Must(t, fsm.ProjectStop{Project: "shop"}, restore)
	for r := s.State().Project("shop").Restore; r.Active(); r = s.State().Project("shop").Restore {
		s.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase})
	}
	id = fsm.NewID()
	s.requireFailed(s.try(fsm.ProjectStart{ID: id, Project: "shop"}, id), "may sort text differently")
	if live := s.State().PostgresPredecessor(s.service("pg")); live != nil {
		t.Errorf("a node would refuse any other image than %s", live.Source.Image.Reference)
	}
	s.deploy(services("postgres:17-bookworm", fsm.PostgresReplicated)...)
}
