package docker

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/base/fault"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

// left returns the untagged images that the project's builds left behind.
func (e *Engine) left(t *testing.T) []string {
	t.Helper()
	images, err := e.Dangling(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	return ids(images)
}

func ids(images []image.Summary) []string {
	var out []string
	for _, img := range images {
		out = append(out, img.ID)
	}
	return out
}

// Versions before BuildKit left build steps behind as images. This test is not parallel, because faults apply to the
// whole process.
func TestSystemInterruptedSweep(t *testing.T) {
	const point = "docker.sweep.before"
	e := open(t)
	dockertest.Load(t, "", dockertest.Image{Env: []string{"FOR=sweep"}, Labels: map[string]string{labelBuild: e.BuildMark("shop"),
		daemon.LabelCluster: e.Config.ClusterID, daemon.LabelProject: "shop"}})
	dir := t.TempDir()
	if err := fault.Arm(point+"=error", dir); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = fault.Arm("", "") })
	if err := e.SweepBuilds(t.Context()); !errors.Is(err, fault.ErrInjected) || len(e.left(t)) != 1 {
		t.Errorf("cut off: left are %q, %v", e.left(t), err)
	}
	if _, err := os.Stat(filepath.Join(dir, point+".fired")); err != nil {
		t.Errorf("the fault did not fire: %v", err)
	}
	if err := e.SweepBuilds(t.Context()); err != nil || len(e.left(t)) != 0 {
		t.Errorf("again: left are %q, %v", e.left(t), err)
	}
}

// Versions before BuildKit left step containers behind when they were killed. Users may also create their own
// containers from built images.
func TestStepsOfEarlierVersionsAreSwept(t *testing.T) {
	t.Parallel()
	e := open(t)
	labels := map[string]string{labelBuild: e.BuildMark("shop"), daemon.LabelCluster: e.Config.ClusterID, daemon.LabelProject: "shop"}
	id := dockertest.Load(t, "", dockertest.Image{Env: []string{"FOR=steps"}, Labels: labels})
	made := func(h *container.HostConfig) string {
		t.Helper()
		c, err := e.API.ContainerCreate(t.Context(), &container.Config{Image: id, Cmd: []string{"/app", "say", "x"}}, h, nil, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		return c.ID
	}
	step := made(&container.HostConfig{LogConfig: container.LogConfig{Type: "none"}, CPUPeriod: legacyStepPeriod, CPUQuota: legacyStepPeriod})
	other := made(&container.HostConfig{})
	if err := e.SweepBuilds(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := e.InspectContainer(t.Context(), step); !cerrdefs.IsNotFound(err) {
		t.Errorf("the step is there: %v", err)
	}
	if _, err := e.InspectContainer(t.Context(), other); err != nil {
		t.Errorf("somebody's own is gone: %v", err)
	}
}
