package docker

import (
	"testing"

	"github.com/docker/docker/api/types/image"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// A volume that moves away and back has a new name, and the container that mounts it must not be mistaken for a wrong one.
func TestExpectedContainerFollowsTheVolumeGeneration(t *testing.T) {
	d := &fsm.Deployment{ID: fsm.NewID(), Project: "db"}
	d.Spec = fsm.DefaultSpec()
	d.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	var generation uint64
	e := &Engine{imageConfigs: map[string]image.InspectResponse{d.ID: {ID: "sha256:1"}},
		cfg: engine.Config{ClusterID: "c1", NodeID: "n1", VolumeGeneration: func(string, string) uint64 { return generation }}}
	before, err := e.ExpectedContainer(t.Context(), d)
	if err != nil {
		t.Fatal(err)
	}
	generation++
	if after, err := e.ExpectedContainer(t.Context(), d); err != nil || after.Config == before.Config {
		t.Errorf("after the move, the expected container is still %+v: %v", after, err)
	}
}
