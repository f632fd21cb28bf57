package fsm_test

import (
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func TestNoDatabaseIsRestoredIntoTheForksPreview(t *testing.T) {
	for _, image := range []string{"postgres:17", "mysql:8", "mongo:8"} {
		l := newPostgresLog(t, postgresService(image))
		l.snapshotTo()
		l.refuse(errs.Forbidden, fsm.RestoreStart{ID: fsm.NewID(), Project: "pr12--db", Source: "db", Snapshot: l.project().LastSnapshot})
	}
}

func TestARestoreDoesNotMoveAServiceAwayFromItsHostPath(t *testing.T) {
	db := postgresService("postgres:17")
	db.Spec.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/wal", Target: "/var/lib/postgresql/wal"}}}
	l := newPostgresLog(t, postgresService("postgres:17.1"))
	l.Must(t, fsm.HostRightGrant{Project: "db", Right: "path:/srv/wal"})
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	l.snapshotTo("n2")
	b := restoreOf(l.project().LastSnapshot)
	b.To = "n2"
	if err := l.Try(b); err == nil || !strings.Contains(err.Error(), "host path") {
		t.Errorf("got %v", err)
	}
}

func TestTheLastSnapshotOfAMissingVolumeIsKeptIfAnOlderOneIsRestored(t *testing.T) {
	for _, c := range []struct {
		number  uint64
		to      string
		noticed bool // whether the node has reported the loss before the restore
		marks   int
	}{{1, "", true, 1}, {1, "", false, 1}, {1, "n2", true, 1}, {2, "", true, 0}} {
		l := newPostgresLog(t, postgresService("postgres:17"))
		l.snapshotTo("n2")
		l.snapshotTo("n2")
		if c.noticed {
			l.lose("data", "n1")
		}
		l.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: c.number, To: c.to})
		l.finishRecovery()
		if marks := l.State().VolumeSnapshot("db", 2).Shrunk; len(marks) != c.marks {
			t.Errorf("%+v: snapshot 2 has the marks %+v", c, marks)
		}
	}
}
