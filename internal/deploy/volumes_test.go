package deploy

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestAnInterruptedInitializationIsAWarning(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Off = []fsm.Volume{{Name: "data", Path: "/var/lib/mysql"}}, true
	start := func() string {
		id := fsm.NewID()
		log.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/mariadb:11"}}},
			fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		return id
	}
	id := start()
	log.Must(t, fsm.StepReport{Deployment: id, Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n1",
		Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &fsm.ImageRef{ID: "sha256:" + strings.Repeat("a", 64), Reference: "docker.io/library/mariadb@sha256:" + strings.Repeat("b", 64)}}},
		fsm.DeploymentCancel{ID: id}, fsm.VolumeKeep{Project: "db", Deployment: id, Name: "data", Node: "n1"})
	if got := unfinishedDatabases(log.State(), log.State().Project("db")); len(got) != 1 || !strings.HasSuffix(got[0].Message, "kontiki volume delete db data") {
		t.Errorf("after a canceled deployment: %+v", got)
	}
	pruned := *log.State().Project("db")
	if pruned.NextNumber = 900; len(unfinishedDatabases(log.State(), &pruned)) > 0 {
		t.Error("an incomplete history suggests deleting the volume")
	}
	log.FinishImage(t, start(), "n1")
	if got := unfinishedDatabases(log.State(), log.State().Project("db")); len(got) > 0 {
		t.Errorf("once the database is live: %+v", got)
	}
}

func TestARollbackWarnsOnceOfADeletedVolume(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Off = []fsm.Volume{{Name: "data", Path: "/data"}}, true
	log.DeployImage(t, "db", "n1", spec)
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.ProjectStop{Project: "db"}, fsm.VolumeDelete{Project: "db", Name: "data"})
	s := log.State()
	d, err := s.Redeployment(s.Project("db"), fsm.DeploymentRollback{Project: "db"})
	if err != nil {
		t.Fatal(err)
	}
	if got := Warnings(Redeployment(d).Changes(s)); strings.Count(strings.Join(got, "\n"), "trash restore "+s.Trash()[0].ID) != 1 {
		t.Errorf("the warnings are %q", got)
	}
}
