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
		&container.HostConfig{NetworkMode: "none", CgroupParent: parent}, nil, nil, "")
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
	d := e.deploy(t, serving, func(s *fsm.Spec) { s.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}} })
	t.Cleanup(func() { _ = fault.Arm("", "") })
	for name, operation := range map[string]func() error{
		"start":  func() error { _, err := e.EnsureContainer(t.Context(), d, nil); return err },
		"halt":   func() error { return e.HaltContainer(t.Context(), d.Project, d.ID, time.Second) },
		"revoke": func() error { return e.KillContainer(t.Context(), e.onlyApp(t).ID) },
		"remove": func() error { return e.StopContainer(t.Context(), d.Project, d.ID, time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			stopped, orphan := e.orphan(t, d)
			if busy, err := e.VolumesBusy(t.Context(), d.Project, []string{"data"}); err != nil || !busy {
				t.Errorf("the volume is not busy: %v", err)
			}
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

// The engine is killed while it starts containers, until it has lost track of three: one to remove, one to repair, and one without a
// restart policy, which it then reports as running without a network.
func TestSystemAnEngineCrashLeavesNoSecondWriter(t *testing.T) {
	private := dockertest.StartRelease(t, dockertest.Forky, false)
	e := open(t, func(c *engine.Config) { c.Host = private.Host })
	var all [12]*fsm.Deployment
	for i := range all {
		all[i] = e.deploy(t, dockertest.Image{}) // a published port would reveal a missing network
	}
	inspect := func(id string) container.InspectResponse {
		c, err := e.InspectContainer(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	connected := func(c container.InspectResponse) bool { return c.NetworkSettings.Networks["bridge"].IPAddress != "" }
	cases, seen := []string{"remove", "repair", "no restart policy"}, map[string]bool{}
	for round := 0; len(seen) < len(cases); round++ {
		if round == 30 {
			if v, err := e.API.ServerVersion(t.Context()); err != nil || strings.HasPrefix(v.Version, "28.") {
				t.Fatalf("only %v occurred with Docker %s, which has the bug: %v", seen, v.Version, err)
			}
			return // each round has still checked that no process outlives its container
		}
		current := cases[len(seen)]
		var ids [len(all)]string
		for i, d := range all {
			ids[i] = e.ensureApp(t, d, nil).Container
			if err := errors.Join(e.KillContainer(t.Context(), ids[i]), e.SetAutoRestart(t.Context(), ids[i], current != "no restart policy")); err != nil {
				t.Fatal(err)
			}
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
		for i, d := range all {
			_ = e.API.ContainerStart(t.Context(), ids[i], container.StartOptions{}) // like the restart policy, which may also fail
			if c := inspect(ids[i]); !connected(c) && hasProcesses(t, c.ID) {
				t.Logf("round %d, %s: %.12s is %s, and has processes but no network", round, current, c.ID, c.State.Status)
				if seen[current] = true; current == "no restart policy" {
					eventually(t, "the engine reports the container as running", func() bool { return inspect(c.ID).State.Running })
				}
				if current != "remove" {
					eventually(t, "the container is repaired", func() bool {
						inst, err := e.EnsureContainer(t.Context(), d, nil)
						return err == nil && connected(inspect(inst.Container))
					})
				}
			}
			if err := e.StopContainer(t.Context(), d.Project, d.ID, time.Second); err != nil || hasProcesses(t, ids[i]) {
				t.Fatalf("%.12s still runs after its removal: %v", ids[i], err)
			}
		}
	}
}
