package fsm_test

import (
	"testing"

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

func TestAnImportChecksAndRecordsItsWriter(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	db := fsmtest.Service("postgres", "postgres:17-bookworm")
	db.Image = &fsm.Image{Reference: "postgres:17-bookworm"}
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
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
