// Package containers does what is the same for all long-running containers: it creates, replaces and removes them, and tracks
// their state, output and endpoints. It also runs the site servers and the watchdog.
package containers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/internal/engine/docker/volumes"
)

// Supervisor runs and observes one node's containers.
type Supervisor struct {
	*daemon.Client
	Machine fs.FS // the root directory, for the containers' cgroups

	toolbox     *toolbox.Toolbox
	volumes     *volumes.Manager
	inspections inspectCache
	exits       exits
	finishers   finishers
	stopping    sync.Map // has the ID of each container whose stop was interrupted

	mu        sync.Mutex                     // guards endpoints
	endpoints map[daemon.Part]*endpointCache // has an entry for each server and application that may exist
}

// New returns a Supervisor.
func New(cli *daemon.Client, tb *toolbox.Toolbox, vm *volumes.Manager) *Supervisor {
	return &Supervisor{Client: cli, Machine: os.DirFS("/"), toolbox: tb, volumes: vm, endpoints: map[daemon.Part]*endpointCache{}}
}

// Desired describes a container that should run and how to bring it up.
type Desired struct {
	daemon.Blueprint
	Grace     time.Duration                   // stop grace period
	Exclusive bool                            // whether the part's other containers must stop before this one starts
	Prepare   func(ctx context.Context) error // prepares what a new container needs, such as its image
	// CheckStart returns an error if no container may start now. It is not called if a matching one is running, and may be nil.
	CheckStart func(ctx context.Context) error
	// StaysExited reports whether a matching container that has exited must not be started again. It may be nil.
	StaysExited func(ctx context.Context, c container.InspectResponse) bool
	// Ready runs one readiness check.
	Ready func(ctx context.Context, c container.InspectResponse) error
	Limit time.Duration // timeout from start to ready
	Late  errs.Code     // error code for that timeout
}

// Run ensures that one matching container of the part is running, and returns it. A matching container is kept: it is
// started if stopped, resumed if paused, and renamed back if necessary. A container that cannot be started, does not
// match or is unhealthy is replaced. The replacement becomes ready before the old container is stopped, unless the two
// must not overlap. If nothing is replaced, Run does not wait for readiness. The caller holds the part's lock.
func (sv *Supervisor) Run(ctx context.Context, want Desired) (c container.InspectResponse, err error) {
	have, err := sv.FindContainers(ctx, want.Part)
	if err != nil {
		return c, err
	}
	if err := sv.Unpause(ctx, want.Part, have); err != nil {
		return c, err
	}
	keep, rest := choose(have, want.Blueprint)
	if keep, err = sv.finishStop(ctx, keep, want.Grace); err != nil {
		return c, err
	}
	if keep != nil && daemon.Ended(keep.State) && want.StaysExited != nil && want.StaysExited(ctx, *keep) {
		return *keep, nil
	}
	if want.CheckStart != nil && (keep == nil || !keep.State.Running) {
		if err := want.CheckStart(ctx); err != nil {
			return c, err
		}
	}
	if keep, err = sv.startExisting(ctx, want.Part, keep, want.Grace); err != nil {
		return c, err
	}
	if keep != nil && daemon.LostMAC(*keep) { // it shows only once the container runs
		keep, rest = nil, append(rest, *keep)
	}
	if keep == nil {
		if err := want.Prepare(ctx); err != nil {
			return c, err
		}
	}
	var serving, others []container.InspectResponse
	for _, old := range rest {
		sv.reportMovedWrites(want.Part, old)
		// A container on the project network cannot overlap with its replacement, because two containers cannot share
		// an IP address.
		if old.State.Running && !want.Exclusive && want.Network == nil {
			serving = append(serving, old)
		} else {
			others = append(others, old)
		}
	}
	if err := sv.removeAll(ctx, want, others); err != nil {
		return c, err
	}
	if c, err = sv.ensureRunning(ctx, want, keep, serving); err != nil {
		return c, err
	}
	sv.setEndpoint(want.Part, daemon.Published(c))
	if err := sv.removeAll(ctx, want, serving); err != nil {
		return c, err
	}
	return c, sv.restoreName(ctx, want.Blueprint, c)
}

// ensureRunning returns the container given by keep or, if keep is nil, creates and starts a new container. If the new
// container replaces containers that are serving, it waits until the new container is ready; on failure it removes
// the new container and leaves the others running.
func (sv *Supervisor) ensureRunning(ctx context.Context, want Desired, keep *container.InspectResponse, serving []container.InspectResponse) (c container.InspectResponse, err error) {
	var id string
	if keep != nil {
		c, id = *keep, keep.ID
	} else {
		if id, err = sv.CreateContainer(ctx, want.Blueprint, serving); err != nil {
			return c, Refused(want.Part, err)
		}
		if err = Refused(want.Part, sv.StartContainer(ctx, id)); err == nil {
			c, err = sv.InspectContainer(ctx, id)
		}
	}
	if len(serving) == 0 {
		return c, err
	}
	if err == nil {
		c, err = sv.await(ctx, want, c)
	}
	if err == nil {
		return c, nil
	}
	if failed := sv.RemoveContainer(ctx, want.Part, id, want.Grace); failed != nil {
		err = fmt.Errorf("%w; its container could not be removed either: %w", err, failed)
	}
	return c, err
}

// await checks a container until it is ready, and returns its latest state.
func (sv *Supervisor) await(ctx context.Context, want Desired, c container.InspectResponse) (container.InspectResponse, error) {
	limited, cancel := context.WithTimeout(ctx, want.Limit)
	defer cancel()
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := want.Ready(limited, c)
		if err == nil || ctx.Err() != nil || daemon.Ended(c.State) {
			return c, err
		}
		select {
		case <-time.After(pause):
		case <-limited.Done():
			if exit := sv.exits.last(c.ID); exit != "" && c.RestartCount > 0 && !c.State.Restarting {
				err = errors.New(exit)
			}
			return c, errs.New(want.Late, "%s was not ready within %s of starting: %w", want.Part, want.Limit, err).WithHint("see the container's output: %s", outputOf(want.Part, c))
		}
		now, err := sv.InspectContainer(limited, c.ID)
		if cerrdefs.IsNotFound(err) {
			return c, err
		}
		if err == nil {
			c = now
		}
	}
}

// removeAll removes replaced containers, and server images that are no longer used.
func (sv *Supervisor) removeAll(ctx context.Context, want Desired, old []container.InspectResponse) error {
	for _, c := range old {
		if err := sv.RemoveContainer(ctx, want.Part, c.ID, want.Grace); err != nil {
			return err
		}
		if want.Part.Role != daemon.RoleApp && c.Image != want.Config.Image {
			sv.toolbox.DropServerImage(ctx, c.Image)
		}
	}
	return nil
}

// restoreName restores the name of a container that was renamed.
func (sv *Supervisor) restoreName(ctx context.Context, want daemon.Blueprint, c container.InspectResponse) error {
	if strings.TrimPrefix(c.Name, "/") == want.Name {
		return nil
	}
	err := sv.rename(ctx, c.ID, want.Name)
	if cerrdefs.IsConflict(err) {
		return errs.New(errs.Conflict, "cannot rename %s from %s to %s, because another container has that name: %w", want.Part, strings.TrimPrefix(c.Name, "/"), want.Name, err).
			WithHint("rename the other container: docker rename %s another-name", want.Name)
	}
	return err
}

// ExitError returns an error that describes why a container exited.
func (sv *Supervisor) ExitError(ctx context.Context, code errs.Code, p daemon.Part, c container.InspectResponse) error {
	text := fmt.Sprintf("%s exited with code %d", p, c.State.ExitCode)
	if c.State.OOMKilled {
		text += " because " + outOfMemory
	}
	for _, more := range []string{c.State.Error, sv.lastLines(ctx, c.ID)} {
		if more != "" {
			text += ": " + more
		}
	}
	return errs.New(code, "%s", text).WithHint("see the container's full output: %s", outputOf(p, c))
}

// outputOf returns the command that shows a container's output.
func outputOf(p daemon.Part, c container.InspectResponse) string {
	if p.Role == daemon.RoleApp { // an application's container is about to be removed, so docker logs would fail
		return "kontiki logs " + p.Deployment
	}
	return "docker logs " + strings.TrimPrefix(c.Name, "/")
}

// RunOwn ensures that a container of Kontiki's own image is running, and waits until check succeeds.
func (sv *Supervisor) RunOwn(ctx context.Context, b daemon.Blueprint, exclusive bool, progress engine.ProgressFunc,
	check func(context.Context, container.InspectResponse) error) (c container.InspectResponse, err error) {
	if b.Config.Labels[daemon.LabelConfig] == "" {
		if b.Config.Labels[daemon.LabelConfig], err = b.Digest(); err != nil {
			return c, err
		}
	}
	want := Desired{Blueprint: b, Grace: sv.Limits.Grace, Exclusive: exclusive, Limit: sv.Limits.Ready, Late: errs.DockerTimeout,
		Prepare: func(ctx context.Context) (err error) {
			b.Config.Image, err = sv.toolbox.EnsureImage(ctx, progress)
			return err
		},
		Ready: func(ctx context.Context, c container.InspectResponse) error {
			if daemon.Ended(c.State) {
				return sv.ExitError(ctx, errs.DockerError, b.Part, c)
			}
			err := check(ctx, c)
			if err == nil && c.State.Restarting { // an orphaned process has responded
				err = errors.New("the container is restarting")
			}
			return err
		}}
	for range 3 { // another node may remove the shared image just before it is used here
		if c, err = sv.Run(ctx, want); !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err != nil {
		return c, err
	}
	return sv.await(ctx, want, c)
}

// NodeBlueprint returns what the containers that serve the whole node have in common. They restart with the engine, so that
// applications have network access even if the node does not start.
func (sv *Supervisor) NodeBlueprint(role string, args ...string) daemon.Blueprint {
	p := daemon.Part{Role: role}
	return daemon.Blueprint{Part: p, Name: sv.ContainerName(p), Config: &container.Config{
		Image: sv.toolbox.Binary.Tag(), Entrypoint: []string{toolbox.BinaryPath}, Cmd: args, Labels: sv.Labels(p),
	}, Host: &container.HostConfig{
		RestartPolicy:  container.RestartPolicy{Name: container.RestartPolicyUnlessStopped},
		LogConfig:      container.LogConfig{Type: "json-file", Config: map[string]string{"max-size": "5m", "max-file": "2"}},
		SecurityOpt:    []string{"no-new-privileges:true"},
		CapDrop:        []string{"ALL"},
		ReadonlyRootfs: true,
		UsernsMode:     "host",
	}}
}

// MaxRetries is how many times the engine restarts a container that exits with an error before the leader takes over.
// A server that is stopped by a signal also exits non-zero, so the engine also restarts it after an engine or
// machine restart. The engine never restarts a container that was stopped through its API, so this cannot conflict
// with a removal.
const MaxRetries = 3
