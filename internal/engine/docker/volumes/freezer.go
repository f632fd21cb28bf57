package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/toolbox"
)

// A pause can freeze the `runc init` of an exec that is starting. The engine then waits for that exec while it holds the
// container's lock, so inspecting and unpausing the container block forever; only listing still works. Thawing the cgroup
// directly ends the deadlock, but the engine still considers the container paused, and runc refuses to resume a cgroup that
// is not frozen. The cgroup is therefore frozen once more, and the container is then unpaused normally.

// stallTimeout is how long an engine call for a paused container may take before its cgroup is thawed directly.
const stallTimeout = 500 * time.Millisecond

// SetFrozen freezes or thaws a container's cgroup. root is where the machine's cgroups, version 1 or 2, are mounted.
func SetFrozen(root, id string, frozen bool) error {
	file, values := "cgroup.freeze", map[bool]string{true: "1", false: "0"}
	if _, err := os.Stat(filepath.Join(root, "cgroup.controllers")); err != nil {
		root, file, values = filepath.Join(root, "freezer"), "freezer.state", map[bool]string{true: "FROZEN", false: "THAWED"}
	}
	found := ""
	_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error { // cgroups come and go, so errors are skipped
		if err == nil && d.IsDir() && (d.Name() == id || d.Name() == "docker-"+id+".scope") { // the cgroupfs and systemd drivers
			found = path
			return filepath.SkipAll
		}
		return nil
	})
	if found == "" {
		return fmt.Errorf("container %s has no cgroup in %s", id, root)
	}
	return os.WriteFile(filepath.Join(found, file), []byte(values[frozen]), 0)
}

// Freezer resumes containers, even if the engine has deadlocked on them.
type Freezer struct {
	*Manager
	Image   string // of the helper container; if empty, it is created when needed
	Cgroups string // where this process sees the machine's cgroups
}

func (vm *Manager) newFreezer(image string) Freezer { return Freezer{vm, image, "/sys/fs/cgroup"} }

// Set freezes or thaws a container's cgroup. It uses a helper container if this process cannot, because it is not root or
// the engine is remote.
func (f Freezer) Set(ctx context.Context, id string, frozen bool) error {
	if SetFrozen(f.Cgroups, id, frozen) == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, f.Limits.Image)
	defer cancel()
	return f.toolbox.RunHelper(ctx, toolbox.Helper{Purpose: "unpause container " + id, Image: f.Image,
		Args: []string{"volume-data", "freeze", "--frozen=" + strconv.FormatBool(frozen), toolbox.HostCgroups, id},
		Host: container.HostConfig{Mounts: []mount.Mount{toolbox.CgroupsMount}, UsernsMode: "host", SecurityOpt: []string{"label=disable"},
			Resources: container.Resources{Memory: toolbox.MemoryLimit}}}, strings.NewReader(""), io.Discard)
}

// await returns the result of an engine call for a container. It thaws the container at each interval until then.
func (f Freezer) await(ctx context.Context, id string, interval time.Duration, result <-chan error) error {
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(interval):
			_ = f.Set(ctx, id, false) // the call has a timeout, and its error is the one to report
		}
	}
}

// unpause requests that the engine unpause a container, if it is paused. It returns the container's previous state.
func (f Freezer) unpause(ctx context.Context, id string, stall time.Duration) (state container.ContainerState, err error) {
	result := make(chan error, 1)
	go func() {
		var err error
		if state, err = f.containerState(ctx, id); state == container.StatePaused {
			err = f.Call(ctx, "resume container "+id, func(ctx context.Context) error { return f.API.ContainerUnpause(ctx, id) })
		}
		result <- err
	}()
	err = f.await(ctx, id, stall, result)
	return state, err
}

// resumeOne unpauses a container, and retries until the timeout of one engine call expires. It returns the container's previous state.
func (f Freezer) resumeOne(ctx context.Context, id string) (found container.ContainerState, err error) {
	retry, cancel := context.WithTimeout(ctx, f.Limits.Call)
	defer cancel()
	frozen := false                           // whether this call may have frozen the cgroup
	for stall := stallTimeout; ; stall *= 2 { // a slow engine must eventually get enough time
		state, err := f.unpause(ctx, id, stall)
		if found != container.StatePaused {
			found = state
		}
		if err != nil && state == container.StatePaused {
			if now, _ := f.containerState(ctx, id); now == container.StatePaused { // the failed request may have taken effect
				if frozen = true; f.Set(ctx, id, true) == nil {
					state, err = f.unpause(ctx, id, 2*stall)
				}
			}
		}
		if err != nil || frozen && state == container.StateRunning {
			if failed := f.Set(ctx, id, false); failed != nil && frozen { // let the container run, whatever the engine reports
				err = fmt.Errorf("container %s may still be frozen; restart it with docker restart: %w", id, errors.Join(failed, err))
			}
		}
		if err == nil || backoff.For(retry, stall) != nil {
			return found, err
		}
	}
}

// Resume unpauses any of the containers that are paused, even if ctx is canceled. It returns the previous state of each.
func (f Freezer) Resume(ctx context.Context, ids ...string) ([]container.ContainerState, error) {
	found, results := make([]container.ContainerState, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { found[i], results[i] = f.resumeOne(context.WithoutCancel(ctx), id) })
	}
	wg.Wait()
	return found, errors.Join(results...)
}

// resume unpauses any of the containers that are paused, even if ctx is canceled.
func (vm *Manager) resume(ctx context.Context, ids ...string) error {
	_, err := vm.newFreezer("").Resume(ctx, ids...)
	return err
}

// containerState returns a container's state, or "" if it is not running. Unlike InspectContainer, it does not need the container's lock.
func (vm *Manager) containerState(ctx context.Context, id string) (container.ContainerState, error) {
	found, err := vm.ListContainers(ctx, "container "+id, container.ListOptions{Filters: filters.NewArgs(filters.Arg("id", id))})
	if len(found) == 0 {
		return "", err
	}
	return found[0].State, nil
}
