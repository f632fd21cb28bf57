package fsm_test

import (
	"testing"

	"kontiki/fsm"
)

func TestShapeOfASite(t *testing.T) {
	s := networkCluster(t, 1).State()
	for _, tt := range []struct {
		output, content string
		want            fsm.ShapeKind
	}{{"", "source", fsm.ShapeFiles}, {".", "source", fsm.ShapeFiles}, {"", "built", fsm.ShapeBuilt}, {"public", "source", ""}} {
		d := &fsm.Deployment{Source: fsm.Source{Digest: "source"}}
		d.Artifact, d.Spec.Build.Output = &fsm.Artifact{Kind: fsm.ArtifactStatic, Content: tt.content}, tt.output
		if got := s.Shape(d).Kind; got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
