package fsm_test

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestPostgresDataIsWarnedOfAnotherArchitecture(t *testing.T) {
	l := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeUpdate{ID: "n1", Engine: fsm.EngineDocker, Platform: "linux/amd64"})
	spec, id := fsm.DefaultSpec(), fsm.NewID()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/var/lib/postgresql/data"}}
	l.DeployImage(t, "files", "n1", spec)
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/postgres:17"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	l.FinishImage(t, id, "n1")
	for _, project := range []string{"files", "db"} {
		l.Must(t, fsm.SnapshotCreate{Project: project})
		ref := l.State().VolumeSnapshot(project, 1).Ref()
		l.Must(t, fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
		for _, platform := range []string{"linux/amd64", "linux/arm64"} {
			l.Must(t, fsm.NodeUpdate{ID: "n2", Engine: fsm.EngineDocker, Platform: platform})
			warnings := l.State().PlanFailover(l.State().Project(project), "n1", "", 0).Warnings()
			if warned := strings.Contains(strings.Join(warnings, ""), "REINDEX"); warned != (project == "db" && platform == "linux/arm64") {
				t.Errorf("%s to %s: the warnings are %q", project, platform, warnings)
			}
		}
	}
}
