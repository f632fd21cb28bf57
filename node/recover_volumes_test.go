package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// liveOnN2 returns the log of a two-node cluster in which project shop runs an image on n2.
func liveOnN2(t *testing.T, level fsm.Level, spec fsm.Spec) *fsmtest.Log {
	t.Helper()
	image, id := "sha256:"+strings.Repeat("a", 64), fsm.NewID()
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "127.0.0.1:1", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "127.0.0.1:2", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: level}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady},
		fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: "n2", Targets: []string{"n2"}})
	for d := log.State().Deployment(id); d.Status == fsm.StatusRunning; d = log.State().Deployment(id) {
		r := fsm.StepReport{StepKey: fsm.StepKey{Deployment: id, Phase: d.Phase, Attempt: 1, Node: "n2"}}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{ImageDigest: image}
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5, Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image, Bytes: 5}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: "n2", Endpoint: "http://n2:80", Container: "c1"}
		}
		log.Must(t, r)
	}
	return log
}

func TestRecoverReportsLostVolumesAtEveryLevel(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level6, fsm.Level7, fsm.Level8} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			spec := fsm.DefaultSpec()
			plain := liveOnN2(t, level, spec)
			plain.Must(t, goOnAlone(plain.State(), "n1")...)
			if got := plain.State().Level(); got != level {
				t.Errorf("a recovery that loses no volume raised the level to %d", got)
			}

			spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
			log := liveOnN2(t, level, spec)
			log.Must(t, goOnAlone(log.State(), "n1")...)
			s := log.State()
			if _, err := s.SelectMissing("shop", "data", "n2"); err != nil {
				t.Errorf("the volume is not reported as missing: %v", err)
			}
			if s.CheckVolumePlacement(s.ActiveOf(s.Project("shop")), "n1") == nil {
				t.Error("the service may start on n1 with an empty volume")
			}
		})
	}
}

// A deployment stores only the beginning of a long list of warnings.
func TestProjectFileRemovalsListAccessRulesFirst(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Domains, spec.Edge.Access.Networks = []string{"old.example.org"}, []string{"10.0.0.0/8"}
	log := liveOnN2(t, fsm.Level8, spec)
	d := asking(t, "", &api.Spec{})
	d.Project, d.Number = "shop", 2
	found, err := sources{state: log.State}.Inspect(t.Context(), treeOf(t, map[string]string{"Dockerfile": "FROM scratch", "kontiki.yaml": "domains: new.example.org"}), d)
	want := []string{"remove all access restrictions: the project will be public", "remove domain old.example.org"}
	if err != nil || !slices.Equal(found.Warnings, want) {
		t.Errorf("warnings are %q (%v), want %q", found.Warnings, err, want)
	}
}
