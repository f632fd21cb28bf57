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
	mounting := func(service string, readOnly bool) *fsm.Deployment {
		w := new(fsm.Deployment)
		w.Service, w.Spec.Container.Volumes = service, []fsm.Volume{{Name: "data", ReadOnly: readOnly}}
		return w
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

// withDatabaseIn returns the snapshotter of n1, where only one workload's supervisor responds.
func withDatabaseIn(r *fsmtest.Replicated, workload, status string) *Snapshotter {
	responses := map[string]string{"/wal": status, "/backups": `"kontiki_backup_1"`}
	connect := func(_ context.Context, w *fsm.Deployment) (archiver.Client, error) {
		if w.ID != workload {
			return archiver.Client{}, errors.New("the container is not running")
		}
		return archiver.Client{Do: func(_ context.Context, _, path string, _ io.Reader) (*http.Response, error) {
			return &http.Response{Body: io.NopCloser(strings.NewReader(responses[path]))}, nil
		}}, nil
	}
	return &Snapshotter{Node: "n1", Replica: r.FSM, Logger: slog.New(slog.DiscardHandler), Databases: &Databases{Archive: &wal.Archive{Node: "n1", Replica: r.FSM, Connect: connect}}}
}

func TestASuccessorThatIsNotLiveYetIsNotPaused(t *testing.T) {
	const archive = "00000000000000a1"
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
	r.AddBases(t, "shop", "sha256:"+strings.Repeat("a", 64), fsm.DatabaseBase{Service: "db", Volume: "data", Archive: archive, Timeline: 1, Position: 1, Time: 1})
	services := fsmtest.PostgresServices(fsm.PostgresArchived, "2", "2")
	services[1].Name, services[1].Spec.Container.Volumes[0].Path = "postgres", "/moved"
	m := withDatabaseIn(r, r.ReplaceDatabase(services).ID, `{"archive": "`+archive+`", "data_dir": "/moved/pg"}`)
	all := m.startBackups(t.Context(), "shop", []string{"data"})
	defer all.close()
	if paused := all.pausing([]string{"data"}); len(all.dirs) != 1 || all.dirs[0].Dir != "data/pg" || len(paused) > 0 {
		t.Errorf("the directories are %+v, and %v is paused", all.dirs, paused)
	}
}

func TestAMemberInAnotherDeploymentsContainerIsNotPaused(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	id := r.Create()
	r.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })

	m := withDatabaseIn(r, fsm.ChildID(id, "db"), `{"data_dir": "/var/lib/postgresql/data/pg"}`)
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
