package node

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/backup"
)

func TestARestoreAndARecoveryRepeatNoMigration(t *testing.T) {
	for name, commands := range map[string]func(*fsm.State) []fsm.Body{
		"recover": func(s *fsm.State) []fsm.Body { return recoveryCommands(s, "n1") },
		"restore": func(s *fsm.State) []fsm.Body {
			return restoreCommands(s, Identity{NodeID: "n3", ClusterAddr: "10.0.0.3:7401"}, backup.Manifest{})
		},
	} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker},
			fsm.Node{ID: "n2", ClusterAddr: "10.0.0.2:7401", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
		plain, migrating := fsm.DefaultSpec(), fsm.DefaultSpec()
		migrating.Container.Release = []fsm.ReleaseCommand{{Command: []string{"./migrate"}}}
		image := fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:2"}}
		upload := fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}
		log.DeployImage(t, "unbuilt", "n1", migrating)
		want := map[string]fsm.Status{}
		for _, c := range []struct {
			project string
			source  fsm.Source
			spec    fsm.Spec
			want    fsm.Status
		}{{"image", image, migrating, fsm.StatusCancelled}, {"unbuilt", upload, plain, fsm.StatusCancelled}, {"plain", upload, plain, fsm.StatusQueued}} {
			id := fsm.NewID()
			log.Must(t, fsm.DeploymentCreate{ID: id, Project: c.project, Create: true, Spec: c.spec, Source: c.source})
			want[id] = c.want
		}
		if warnings := describeRecovery(log.State(), "n1").Warnings; len(warnings) != 2 {
			t.Errorf("%s: the warnings are %q", name, warnings)
		}
		log.Must(t, commands(log.State())...)
		for id, status := range want {
			if d := log.State().Deployment(id); d.Status != status {
				t.Errorf("%s: the deployment of %s is %s, want %s", name, d.Project, d.Status, status)
			}
		}
	}
}

func TestAOneShotServiceIsPendingFromTheQueueUntilItHasRun(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	for _, input := range []string{"v1", "v2"} {
		id, migrate := fsm.NewID(), fsmtest.Job("migrate")
		migrate.Input, migrate.Spec.Jobs = input, nil
		log.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Size: 5, Format: "tar"}})
		log.Run(t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
			if w.ID == id && w.Phase == fsm.PhaseBuilding {
				r.Artifact, r.Services = nil, []fsm.Service{fsmtest.Service("web", input), migrate}
			}
			s := log.State()
			task := s.Workload(s.Deployment(id), "migrate")
			want := task == nil && input == "v2" || task != nil && task.Tasks.Done == 0
			if got := len(pendingMigrations(s)) > 0; got != want {
				t.Errorf("%s, phase %s of %q: pending is %t", input, w.Phase, w.Service, got)
			}
		})
		if d := log.State().Deployment(id); !d.Live() || log.State().Workload(d, "migrate") == nil {
			t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
		}
	}
}

func TestACancelledMigrationNamesTheSnapshotFromBeforeIt(t *testing.T) {
	log, spec, digest := fsmtest.NewReplicated(t, 1), fsm.DefaultSpec(), "sha256:"+strings.Repeat("a", 64)
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "app", "n1", spec)
	id := fsm.NewID()
	spec.Container.Release = []fsm.ReleaseCommand{{Command: []string{"./migrate"}}}
	log.Must(t, fsm.DeploymentCreate{ID: id, Project: "app", Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:2"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}},
		fsm.StepReport{Deployment: id, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1", Resolved: &fsm.Resolved{ImageDigest: digest},
			Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: digest, Reference: "registry.example.org/app@" + digest}}},
		fsm.SecretKey{Key: "0123456789abcdef"}, fsm.SnapshotKey{Project: "app", Key: fsm.Sealed{Key: "0123456789abcdef", Box: make([]byte, 64)}},
		fsm.SnapshotOrder{Project: "app", Deployment: id, Node: "n1"})
	for _, complete := range []bool{false, true} {
		if complete {
			log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("app", 1).Ref(), Root: digest})
		}
		if w := migrationWarnings(log.State()); len(w) != 1 || strings.HasSuffix(w[0], "kontiki volume restore app --snapshot 1") != complete {
			t.Errorf("complete %t: the warnings are %q", complete, w)
		}
	}
}
