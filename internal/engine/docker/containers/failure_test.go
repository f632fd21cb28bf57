package containers

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestATaskFailsIfAPartOfItRanOutOfMemory(t *testing.T) {
	c := container.InspectResponse{ContainerJSONBase: &container.ContainerJSONBase{State: &container.State{OOMKilled: true}}}
	if reason, err := new(Supervisor).Failure(t.Context(), c); err != nil || !strings.Contains(reason, "out of memory") {
		t.Errorf("got %q, %v", reason, err)
	}
}
