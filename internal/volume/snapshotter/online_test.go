package snapshotter

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/wal"
	"kontiki/internal/volume/snapshot"
)

func TestAVolumeWithAnotherWriterIsPausedDespiteABaseBackup(t *testing.T) {
	mounting := func(id string, readOnly bool) *fsm.Deployment {
		return &fsm.Deployment{ID: id, Spec: fsm.Spec{Container: fsm.Container{Volumes: []fsm.Volume{{Name: "data", ReadOnly: readOnly}}}}}
	}
	db := mounting("db", false)
	for name, c := range map[string]struct {
		dir    string
		other  *fsm.Deployment
		paused bool
	}{
		"a writer":                      {"data/pg", mounting("app", false), true},
		"a reader":                      {"data/pg", mounting("app", true), false},
		"the database fills the volume": {"data", mounting("app", false), false},
	} {
		all := baseBackups{workloads: []*fsm.Deployment{db}, services: []*fsm.Deployment{db, c.other},
			dirs: []snapshot.Online{{Dir: c.dir}}, bases: []fsm.DatabaseBase{{Volume: "data"}}}
		if got := all.pausing([]string{"data"}); len(got) == 1 != c.paused {
			t.Errorf("%s: pauses %v", name, got)
		}
	}
}

func TestAMemberInAnotherDeploymentsContainerIsNotPaused(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	id := r.Create()
	r.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })

	responses := map[string]string{"/wal": `{"data_dir": "/var/lib/postgresql/data"}`, "/backups": `"kontiki_backup_1"`}
	connect := func(_ context.Context, w *fsm.Deployment) (archiver.Client, error) {
		if w.ID != fsm.ChildID(id, "db") {
			return archiver.Client{}, errors.New("the container is not running")
		}
		return archiver.Client{Do: func(_ context.Context, _, path string, _ io.Reader) (*http.Response, error) {
			return &http.Response{Body: io.NopCloser(strings.NewReader(responses[path]))}, nil
		}}, nil
	}
	m := &Snapshotter{Node: "n1", Replica: r.FSM, Logger: slog.New(slog.DiscardHandler), Databases: &Databases{Archive: &wal.Archive{Node: "n1", Replica: r.FSM, Connect: connect}}}
	check := func(during string) {
		all := m.startBackups(t.Context(), "shop", []string{"data"})
		defer all.close()
		if paused := all.pausing([]string{"data"}); len(all.bases) != 1 || len(paused) > 0 {
			t.Errorf("during the %s, the bases are %+v, and %v is paused", during, all.bases, paused)
		}
	}
	check("update")
	r.Must(t, fsm.DeploymentCancel{ID: id})
	check("revert")
}
