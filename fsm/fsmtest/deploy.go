package fsmtest

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

// DeployImage creates a project and reports every step of an image deployment on the node, until it is live.
func (l *Log) DeployImage(t testing.TB, project, node string, spec fsm.Spec) {
	t.Helper()
	image, id := "sha256:"+strings.Repeat("a", 64), fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: project, Create: true, Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: node, Targets: []string{node}})
	for d := l.State().Deployment(id); d.Status == fsm.StatusRunning; d = l.State().Deployment(id) {
		r := fsm.StepReport{StepKey: fsm.StepKey{Deployment: id, Phase: d.Phase, Attempt: 1, Node: node}}
		switch d.Phase {
		case fsm.PhasePullingSource:
			r.Resolved = &fsm.Resolved{ImageDigest: image}
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: 5, Image: &fsm.ImageRef{ID: image, Reference: "registry.example.org/app@" + image, Bytes: 5}}
		case fsm.PhaseUpdatingRoutes:
			r.Instance = &fsm.Instance{Node: node, Endpoint: "http://" + node + ":80", Container: "c1"}
		}
		l.Must(t, r)
	}
}
