package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestUpgradeDerivesVolumeWriters(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	deploy := func(image string) {
		db := fsmtest.Service("mariadb", image)
		db.Image = &fsm.Image{Reference: image}
		db.Spec.Container.Volumes = []fsm.Volume{{Name: "mysql", Path: "/var/lib/mysql"}}
		l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	}
	deploy("mariadb:11.4")
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.snapshotTo()
	restore := restoreOf(l.project().LastSnapshot)
	deploy("mariadb:11.8")
	l.refuse(errs.Conflict, restore)
	deploy("mariadb:11.4")
	l.Must(t, restore)
}

func TestUpgradeDerivesTheWriterOfAnUnusedVolume(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), postgresService("postgres:16-bookworm"))
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "web"))
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if w := l.project().VolumeWriters["data"]; w.Image != "postgres:16-bookworm" || w.Major != "16" {
		t.Errorf("the writer is %+v", w)
	}
}

func TestAnImportChecksAndRecordsItsWriter(t *testing.T) {
	l := newPostgresLog(t, postgresService("postgres:17-bookworm"))
	from := func(engine fsm.DatabaseEngine, image string) fsm.VolumeImport {
		b := importOf("db", "data")
		b.WrittenBy = fsm.VolumeWriter{Engine: engine, Image: image}
		return b
	}
	for image, want := range map[string]errs.Code{"postgres:16-bookworm": errs.Conflict, "postgres:17-alpine": errs.Conflict, "postgres:17.2-bookworm": "", "a\nb": errs.Invalid} {
		if err := from(fsm.EnginePostgres, image).Check(l.State()); errs.CodeOf(err) != want {
			t.Errorf("data from %q: %v", image, err)
		}
	}
	l.refuse(errs.Invalid, from("oracle", "oracle"))
	l.refuse(errs.Conflict, from(fsm.EnginePostgres, "postgres:16-bookworm"))
	l.replaceData(from(fsm.EnginePostgres, "postgres:16-bookworm")) // a stopped database can get the earlier image
	if w := l.project().VolumeWriters["data"]; w.Image != "postgres:16-bookworm" || !w.Restored {
		t.Errorf("the writer is %+v", w)
	}
}

func postgresService(image string) fsm.Service {
	db := fsmtest.Service("postgres", image)
	db.Image = &fsm.Image{Reference: image}
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	return db
}

// newPostgresLog returns a log at level 9 in which the project "db" runs db.
func newPostgresLog(t *testing.T, db fsm.Service) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	return l
}

// A backup's deployment can be older than the snapshot that its volume is recovered from.
func TestARecoveryDoesNotStartADatabaseOnAnotherImagesData(t *testing.T) {
	for image, waits := range map[string]bool{"postgres:17.2-bookworm": false, "postgres:17-trixie": true} {
		l := newPostgresLog(t, postgresService("postgres:17-bookworm"))
		b, snapshots := l.exportAndDelete(), catalogOf(2000)
		snapshots.Snapshots[0].WrittenBy = map[string]fsm.VolumeWriter{"data": {Engine: fsm.EnginePostgres, Image: image, Declared: true}}
		b.Snapshots = &snapshots
		l.Must(t, b)
		steps, warnings := l.State().RecoverySteps(l.project(), l.project().Volumes[0]), api.ImportedProjectOf(l.State(), l.project()).Warnings
		if strings.Contains(steps, "deploy the database with the image "+image) != waits || strings.Contains(fmt.Sprint(warnings), "kontiki stop db") != waits {
			t.Errorf("%s: the steps are %q, and the warnings are %q", image, steps, warnings)
		}
		if waits {
			l.refuse(errs.Conflict, fsm.RecoveryStart{ID: fsm.NewID(), Project: "db", Volume: "data", Node: "n1"})
			l.Must(t, fsm.ProjectStop{Project: "db"})
		}
		l.startRecovery("data")
		l.finishRecovery()
		l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), postgresService(image))
	}
}

// tryService deploys the project's only service, and lets edit change each report. It returns the ID and the failure, if any.
func (l snapshotLog) tryService(service fsm.Service, edit func(*fsm.StepReport)) (id, failure string) {
	l.t.Helper()
	id = fsm.NewID()
	l.Must(l.t, fsm.DeploymentCreate{ID: id, Project: "db", Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}})
	l.Run(l.t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent == "" && r.Artifact != nil {
			r.Artifact, r.Services = nil, []fsm.Service{service}
		}
		if edit != nil {
			edit(r)
		}
	})
	if f := l.State().Deployment(id).Failure; f != nil {
		failure = f.Message
	}
	return id, failure
}

func TestAnUnusedVolumeIsNotOpenedWithAnotherCLibrary(t *testing.T) {
	for _, imported := range []bool{false, true} { // an import has no earlier deployments
		l := newPostgresLog(t, postgresService("postgres:17-bookworm"))
		l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "b"))
		if imported {
			l.Must(t, l.exportAndDelete())
		}
		for range 2 {
			if _, failure := l.tryService(postgresService("postgres:17-alpine"), nil); !strings.Contains(failure, "may sort text differently") {
				t.Errorf("imported: %t: the failure is %q", imported, failure)
			}
		}
		if !imported {
			l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), postgresService("postgres:17.2-bookworm"))
		}
	}
}

func TestANewDatabaseMayChangeItsImageAfterAFailure(t *testing.T) {
	l, db := newPostgresLog(t, fsmtest.Service("web", "b")), postgresService("postgres:17-alpine")
	db.Spec.Container.Volumes[0].Name = "new"
	id, _ := l.tryService(db, func(r *fsm.StepReport) {
		if r.Phase == fsm.PhaseCopyingFiles {
			*r = fsm.StepReport{StepKey: r.StepKey, Failure: &fsm.Failure{Phase: r.Phase, Node: "n1", Code: errs.Conflict, Message: "it has exited"}}
		}
	})
	l.Must(t, fsm.VolumeKeep{Project: "db", Name: "new", Node: "n1", Deployment: fsm.ChildID(id, "postgres")})
	if w := l.project().VolumeWriters["new"]; w.Distribution != "alpine" {
		t.Fatalf("the writer is %+v", w)
	}
	for r := range l.State().PendingRepairs("n1") {
		l.Must(t, fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
	}
	db.Image = &fsm.Image{Reference: "postgres:17-bookworm"}
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
}

func TestARestoreChecksADatabaseWhoseImageIsBuilt(t *testing.T) {
	db := postgresService("built")
	db.Image, db.Spec.Container.Postgres = nil, fsm.PostgresArchived
	b := importOf("db", "data")
	b.WrittenBy = fsm.VolumeWriter{Engine: fsm.EngineMariaDB, Image: "mariadb:11.4"}
	newPostgresLog(t, db).refuse(errs.Conflict, b)
}

func TestAnImageThatIsDerivedFromPostgresIsRecordedAsTheWriter(t *testing.T) {
	l := newPostgresLog(t, postgresService("postgres:17-bookworm"))
	l.tryService(postgresService("example.com/shop/db:42"), func(r *fsm.StepReport) {
		if r.Artifact != nil && r.Artifact.Image != nil {
			r.Artifact.Image.PostgresMajor = "17"
		}
	})
	if w := l.project().VolumeWriters["data"]; w.Image != "" || w.Major != "17" || w.Distribution != "" {
		t.Errorf("the writer is %+v", w)
	}
	for image, want := range map[string]errs.Code{"postgres:16": errs.Conflict, "postgres:17": ""} {
		b := importOf("db", "data")
		if b.WrittenBy = (fsm.VolumeWriter{Engine: fsm.EnginePostgres, Image: image}); errs.CodeOf(b.Check(l.State())) != want {
			t.Errorf("data from %s: %v", image, b.Check(l.State()))
		}
	}
}

func TestAStoppedDatabaseDoesNotReplayTheWALOfAnotherMajorVersion(t *testing.T) {
	db := postgresService("postgres:16-bookworm")
	db.Spec.Container.Postgres = fsm.PostgresArchived
	l := newPostgresLog(t, db)
	l.Must(t, fsm.ProjectStop{Project: "db"})
	for _, image := range []string{"postgres:16-bookworm", "postgres:17-bookworm"} {
		v := &fsm.VolumeSnapshot{Project: "db", Bases: []fsm.DatabaseBase{{Service: "postgres", Volume: "data"}},
			WrittenBy: map[string]fsm.VolumeWriter{"data": {Engine: fsm.EnginePostgres, Image: image}}}
		if got, err := l.State().DatabaseIn(v, "data"); err != nil || got.Workload.Source.Image.Reference != image {
			t.Errorf("the WAL of %s is replayed by %+v: %v", image, got.Workload, err)
		}
	}
}

func TestAFailoverDoesNotOpenASnapshotWithAnotherCLibrary(t *testing.T) {
	const old, changed = "postgres:17-bookworm", "postgres:17-alpine"
	accept := func(l snapshotLog) fsm.Body {
		return fsm.VolumeAcceptChange{Project: "db", Deployment: l.State().RefusedVolumeChange(l.project()).ID}
	}
	for _, c := range []struct {
		name, image string
		stopped     bool
		resume      func(snapshotLog)
	}{
		{"same library", "postgres:17.2-bookworm", false, nil},
		{"earlier image", changed, true, func(l snapshotLog) {
			l.DeployServices(l.t, "db", l.project().Failover.To, fsm.DefaultSpec(), postgresService(old))
		}},
		{"accepted", changed, true, func(l snapshotLog) {
			id := fsm.NewID()
			l.Must(l.t, accept(l), fsm.ProjectStart{ID: id, Project: "db"})
			l.Run(l.t, id, l.project().Failover.To, nil)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newPostgresLog(t, postgresService(old))
			l.snapshotTo("n3")
			if _, failure := l.tryService(postgresService(c.image), nil); failure != "" {
				l.Must(t, accept(l))
				l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), postgresService(c.image))
			}
			l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
			l.failOver("n1", 1, "data")
			db, to := func() *fsm.Deployment { return l.State().ActiveWorkloads(l.project())[0] }, l.project().Failover.To
			placed := slices.ContainsFunc(slices.Collect(l.State().PendingRepairs(to)), func(r *fsm.Repair) bool { return r.Kind == fsm.RepairPlace })
			warned := strings.Contains(fmt.Sprint(l.project().Failover.Warnings()), "it stays stopped")
			if db().Stopped != c.stopped || l.project().Stopped() != c.stopped || placed == c.stopped || warned != c.stopped {
				t.Fatalf("stopped: %t, placed: %t, warned: %t", db().Stopped, placed, warned)
			}
			if !c.stopped {
				return
			}
			id := fsm.NewID()
			l.Must(t, fsm.ProjectStart{ID: id, Project: "db"})
			if f := l.Run(t, id, to, nil).Failure; f == nil || !strings.Contains(f.Message, "may sort text differently") {
				t.Fatalf("the start ended with %+v", f)
			}
			if c.resume(l); db().Stopped {
				t.Error("the database is still stopped")
			}
		})
	}
}
