package containers

import (
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/internal/engine/docker/daemon"
)

func TestACopyWithOtherDataDoesNotReplaceAContainer(t *testing.T) {
	with := func(id, volume string, running bool) container.InspectResponse {
		return container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{ID: id, State: &container.State{Running: running}},
			Config: &container.Config{}, Mounts: []container.MountPoint{{Name: volume}}}
	}
	want := daemon.Blueprint{Config: &container.Config{}, Host: &container.HostConfig{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}}
	for volume, id := range map[string]string{"other": "original", "data": "copy"} {
		if keep, rest := choose([]container.InspectResponse{with("copy", volume, true), with("original", "data", false)}, want); keep.ID != id || len(rest) != 1 {
			t.Errorf("beside a running copy with the volume %s, the choice is %s", volume, keep.ID)
		}
	}
}
