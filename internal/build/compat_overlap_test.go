package build

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestLosingInferredOverlapIsAWarning(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	tree := map[string]string{"compose.yaml": `
services:
  web: {image: a, volumes: ["data:/data"], deploy: {update_config: {order: start-first}}}
  worker: {image: a, volumes: ["data:/data"]}
volumes: {data: {}}`}
	old := declareIn(t, log, uploadOf(t, "", nil), tree, nil).Services
	old[1].Spec.Container.Overlap, old[1].Input = true, "inferred" // as version 0.3.0 declares it
	log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), old...)
	for _, want := range []int{1, 0} {
		got := declareIn(t, log, uploadOf(t, "", nil), tree, nil)
		warnings := strings.Join(got.Warnings, "\n")
		if !got.Services[1].Spec.Exclusive() || strings.Count(warnings, "start-first") != want || strings.Count(warnings, "service worker now stops") != want {
			t.Errorf("exclusive: %t, warnings: %q, want %d", got.Services[1].Spec.Exclusive(), warnings, want)
		}
		log.DeployServices(t, "p", "n1", fsm.DefaultSpec(), got.Services...)
	}
}
