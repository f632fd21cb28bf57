package deploy

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestThePlanOfAPreviewSaysWhatHappensToMigrations(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	preview := &fsm.Deployment{Project: "shop", Source: fsm.Source{Type: fsm.SourceUpload}, Spec: fsm.DefaultSpec(), Preview: true}
	want := []api.PlanChange{isolateTasks}
	if got := WithPreviewServices(Changes(log.State(), preview), []string{"web"}); !slices.Equal(got, want) {
		t.Errorf("a new project: %+v", got)
	}
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"))
	for _, services := range [][]string{nil, {"web"}} {
		if got := WithPreviewServices(Changes(log.State(), preview), services); !slices.Equal(got, want) {
			t.Errorf("with the services %q: %+v", services, got)
		}
	}
	preview.Project, preview.Spec.Container.Release = "app", []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	if got := Changes(log.State(), preview); len(got) != 1 || !strings.HasPrefix(got[0].Message, "skip the release command") {
		t.Errorf("a single container: %+v", got)
	}
}
