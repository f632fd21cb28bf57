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
		db := fsmtest.Service("postgres", image)
		db.Image = &fsm.Image{Reference: image}
		db.Spec.Container.Volumes = []fsm.Volume{{Name: "pgdata", Path: "/var/lib/postgresql/data"}}
		l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	}
	deploy("postgres:17-alpine")
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.snapshotTo()
	restore := restoreOf(l.project().LastSnapshot)
	deploy("postgres:17-bookworm")
	l.refuse(errs.Conflict, restore)
	deploy("postgres:17-alpine")
	l.Must(t, restore)
}
