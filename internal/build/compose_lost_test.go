package build

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/config/compose"
)

func TestAServiceWhoseImageIsLostCountsAsChanged(t *testing.T) {
	for reference, changes := range map[string]bool{"": true, "registry.example.org/app@sha256:" + strings.Repeat("c", 64): false} {
		log, web := fsmtest.NewReplicated(t, 1), compose.Service{Service: fsmtest.Service("web", "1")}
		input := func() string {
			got, err := application{d: &fsm.Deployment{ID: fsm.NewID(), Project: "shop"}}.input(t.Context(), log.State(), web, "", plainSecrets{})
			if err != nil {
				t.Fatal(err)
			}
			return got
		}
		web.Input = input()
		id, content := fsm.NewID(), "sha256:"+strings.Repeat("a", 64)
		log.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("b", 64), Size: 5, Format: "tar"}})
		log.Run(t, id, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
			if *r = fsmtest.ServiceReports(w, []fsm.Service{web.Service})[0]; r.Artifact != nil {
				r.Artifact.Image.Reference, r.Artifact.Content, r.Artifact.Format = reference, content, fsm.FormatImage
			}
		})
		if log.Must(t, fsm.BlobHeld{Node: "n1", Digest: content, Size: 5}); input() != web.Input {
			t.Fatal("the service has changed")
		}
		if log.Must(t, fsm.BlobHeld{Node: "n1", Digest: content, Gone: true}); (input() != web.Input) != changes {
			t.Errorf("with the reference %q, the service has changed: %t", reference, !changes)
		}
	}
}
