package docker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/internal/base/cgroup"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/dockertest"
)

func hasProcesses(t *testing.T, id string) bool {
	t.Helper()
	found, err := cgroup.HasProcesses(id)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// orphan stops a deployment's container, and runs another one in a cgroup with its ID. It returns both IDs.
func (e *Engine) orphan(t *testing.T, d *fsm.Deployment) (stopped, running string) {
	t.Helper()
	stopped = e.ensureApp(t, d, nil).Container
	dockertest.Stop(t, e.Config.Host, stopped)
	parent := stopped + ".slice" // valid with both cgroup drivers
	made, err := e.API.ContainerCreate(t.Context(), &container.Config{Image: d.Artifact.Image.ID},
		&container.HostConfig{NetworkMode: "none", Resources: container.Resources{CgroupParent: parent}}, nil, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		dockertest.Remove(t, e.Config.Host, made.ID)
		groups, _ := filepath.Glob("/sys/fs/cgroup/*/" + parent)
		for _, dir := range append(groups, "/sys/fs/cgroup/"+parent) {
			_ = os.Remove(dir) // an empty group does no harm
		}
	})
	if err := e.StartContainer(t.Context(), made.ID); err != nil || !hasProcesses(t, stopped) {
		t.Fatalf("there is no orphaned process: %v", err)
	}
	return stopped, made.ID
}

func TestSystemOrphanedProcessesAreKilled(t *testing.T) {
	testtier.Slow(t)
	bin, err := wholeBinary()
	if err != nil {
		t.Fatal(err)
	}
	e := open(t, func(c *engine.Config) { c.Binary = bin })
	d := e.deploy(t, serving)
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for name, operation := range map[string]func() error{
		"start":  func() error { _, err := e.EnsureContainer(t.Context(), d, nil); return err },
		"halt":   func() error { return e.HaltContainer(t.Context(), d.Project, d.ID, time.Second) },
		"remove": func() error { return e.StopContainer(t.Context(), d.Project, d.ID, time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			stopped, orphan := e.orphan(t, d)
			for _, point := range []string{"docker.orphans.before", "docker.orphans.after"} {
				if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
					t.Fatal(err)
				}
				if err := operation(); !errors.Is(err, fault.ErrInjected) {
					t.Fatalf("%s did not fire: %v", point, err)
				}
				if c := e.onlyApp(t); c.ID != stopped || c.State.Running {
					t.Fatalf("at %s, the container was already started or replaced", point)
				}
			}
			if err := operation(); err != nil || hasProcesses(t, orphan) {
				t.Errorf("the process remains, or the retry failed: %v", err)
			}
		})
	}
	t.Run("without root", func(t *testing.T) {
		stopped, _ := e.orphan(t, d)
		if err := e.KillWithHelper(t.Context(), stopped); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the process has exited", func() bool { return !hasProcesses(t, stopped) })
	})
}

func TestNoContainerStartsWhileTheEngineShutsDown(t *testing.T) {
	t.Parallel()
	e := open(t)
	id := e.ensureApp(t, e.deploy(t, serving), nil).Container
	dockertest.Stop(t, e.Config.Host, id)
	cfg := e.Config
	cfg.Host = dockertest.Record(t, e.Config.Host).Host
	connected, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer connected.Close()
	if err := os.Remove(strings.TrimPrefix(cfg.Host, "unix://")); err != nil { // existing connections still work
		t.Fatal(err)
	}
	if err := connected.StartContainer(t.Context(), id); err == nil || e.onlyApp(t).State.Running {
		t.Errorf("the container was started: %v", err)
	}
}

// The engine is killed while it starts containers, until it has lost track of one before each kind of operation.
func TestSystemAnEngineCrashLeavesNoSecondWriter(t *testing.T) {
	private := dockertest.StartRelease(t, dockertest.Forky, false)
	e := open(t, func(c *engine.Config) { c.Host = private.Host })
	var all [10]*fsm.Deployment
	for i := range all {
		all[i] = e.deploy(t, serving)
	}
	orphaned := 0
	for round := 0; round < 20 && orphaned < 2; round++ {
		var ids [len(all)]string
		for i, d := range all {
			ids[i] = e.ensureApp(t, d, nil).Container
			dockertest.Stop(t, private.Host, ids[i])
		}
		var starts sync.WaitGroup
		kill := sync.OnceFunc(private.Kill)
		for _, id := range ids {
			starts.Go(func() {
				_ = e.API.ContainerStart(t.Context(), id, container.StartOptions{}) // fails for all but the first few
				kill()
			})
		}
		starts.Wait()
		private.Restart(t)
		for _, id := range ids {
			_ = e.API.ContainerStart(t.Context(), id, container.StartOptions{}) // like the restart policy, which may also fail
		}
		for i, d := range all {
			c, err := e.InspectContainer(t.Context(), ids[i])
			if err != nil {
				t.Fatal(err)
			}
			if c.State.Pid == 0 && hasProcesses(t, c.ID) {
				t.Logf("round %d: %.12s is %s, but has processes", round, c.ID, c.State.Status)
				if orphaned++; orphaned%2 == 0 {
					eventually(t, "the container is repaired", func() bool {
						inst, err := e.EnsureContainer(t.Context(), d, nil)
						return err == nil && inst.Endpoint != "" && responds(inst.Endpoint)
					})
				}
			}
			if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil || hasProcesses(t, c.ID) {
				t.Fatalf("%.12s still runs after its removal: %v", c.ID, err)
			}
		}
	}
	if orphaned < 2 {
		t.Error("the engine did not lose track of two containers; if Docker has fixed that, run this test on an older version")
	}
}
