package project

import (
	"bytes"
	"context"
	"io"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
	"kontiki/internal/secret"
)

// deployBuilt deploys an image that the cluster stores as a blob, and returns the project's container.
func deployBuilt(t *testing.T, log *fsmtest.Log) *fsm.Deployment {
	t.Helper()
	b := fsm.DeploymentCreate{ID: fsm.NewID(), Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf([]byte("source")), Size: 5, Format: "tar"}}
	log.Must(t, b)
	d := log.Run(t, b.ID, "n1", storeImage)
	if d.Status != fsm.StatusActive {
		t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
	return log.State().Workload(d, "")
}

func storeImage(w *fsm.Deployment, r *fsm.StepReport) {
	if r.Artifact != nil {
		r.Artifact.Content, r.Artifact.Format = digestOf([]byte(w.ID)), fsm.FormatImage
	}
}

func TestDatabaseIsRestoredWithoutTheApplicationsContent(t *testing.T) {
	for name, edit := range map[string]func(*fsm.Deployment, *fsm.StepReport){"pulled": nil, "stored": storeImage} {
		t.Run(name, func(t *testing.T) {
			source, keys, sealer := newCluster(t)
			source.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
			deployBuilt(t, source)
			d, err := attach.Define(attach.Options{Engine: fsm.EnginePostgres, Image: "docker.io/library/postgres:17-alpine"})
			must(t, err)
			d.Spec.Env, err = sealer.SealEnv(t.Context(), d.Env)
			must(t, err)
			add := fsm.DatabaseAdd{ID: fsm.NewID(), Project: "shop",
				Database: fsm.DatabaseChange{Service: d.Service, Engine: d.Engine, Variable: d.Variable, Image: &fsm.Image{Reference: d.Image}, Spec: d.Spec}}
			source.Must(t, add)
			source.Run(t, add.ID, "n1", edit)

			o := backUp(t, source, keys, nil)
			o.Project = "shop"
			a, err := Open(t.Context(), o)
			must(t, err)
			defer a.Stop()
			_, err = a.Seek(0, io.SeekStart)
			must(t, err)
			sent, err := io.ReadAll(a)
			must(t, err)
			target, _, sealer := newCluster(t)
			target.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
			im := &Importer{State: target.State, Secrets: sealer}
			must(t, im.Import(t.Context(), "shop", bytes.NewReader(sent), func(b fsm.ProjectImport, _ []fsm.SnapshotsImport, _ []string) error {
				if len(b.Digests()) > 0 {
					t.Errorf("the project needs the blobs %v", b.Digests())
				}
				return target.Try(b)
			}))
			restored := target.State().AttachedDatabases("shop")
			if len(restored) != 1 || a.Live != nil || !target.State().ActiveOf(target.State().Project("shop")).OnlyDatabases() {
				t.Fatalf("the databases are %+v, and the live deployment is %+v", restored, a.Live)
			}

			app, db := deployBuilt(t, target), target.State().AttachedDatabases("shop")[0]
			if db.ID != restored[0].ID || db.Source.Image.Reference != d.Image || db.Spec.Container.Postgres != fsm.PostgresArchived {
				t.Errorf("after a deployment, the database is %+v", db)
			}
			if open(t, sealer, app)[d.Variable] != d.Env[d.Variable] || open(t, sealer, db)["POSTGRES_PASSWORD"] != d.Env["POSTGRES_PASSWORD"] {
				t.Error("the URL or a password has changed")
			}
		})
	}
}

func open(t *testing.T, sealer *secret.Sealer, w *fsm.Deployment) map[string]string {
	t.Helper()
	env, err := sealer.Env(t.Context(), w.Spec.Env)
	must(t, err)
	return env
}

func TestARestoredProjectStillLacksTheCommitsThatItsSourceHadSkipped(t *testing.T) {
	source, keys, _ := newCluster(t)
	source.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	source.DeployImage(t, "shop", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
	skipped := fsm.IncompleteReplay{Snapshot: 1, Error: "the WAL archive has a gap"}
	source.State().Project("shop").Volumes[0].IncompleteReplay = &skipped
	o := backUp(t, source, keys, map[string]string{"shop": "data"})
	o.Project = "shop"
	a, err := Open(t.Context(), o)
	must(t, err)
	defer a.Stop()
	_, err = a.Seek(0, io.SeekStart)
	must(t, err)

	target, _, sealer := newCluster(t)
	target.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	im := &Importer{State: target.State, Secrets: sealer, Stage: func(_ context.Context, r io.Reader, names []string) (fsm.KeptVolumes, func(), error) {
		content, err := io.ReadAll(r)
		return fsm.KeptVolumes{Digest: digestOf(content), Size: int64(len(content)), Names: names, Holder: "n1"}, func() {}, err
	}}
	must(t, im.Import(t.Context(), "shop", a, func(b fsm.ProjectImport, _ []fsm.SnapshotsImport, _ []string) error { return target.Try(b) }))
	if got := target.State().Project("shop").Volumes[0].IncompleteReplay; got == nil || *got != skipped {
		t.Errorf("got %+v, want %+v", got, skipped)
	}
}
