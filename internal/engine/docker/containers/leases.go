package containers

import (
	"context"
	"errors"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

const (
	leaseMount = "/lease"
	// watchdogGrace must exceed the time that a stopping watchdog waits before it kills the containers that have a lease. The
	// engine's shutdown can take this long, and systemd allows it 90 seconds.
	watchdogGrace = 75 * time.Second
)

// wantWatchdog returns the watchdog's blueprint. The engine restarts it after a crash, and with the engine itself.
func (sv *Supervisor) wantWatchdog(dir, name string) daemon.Blueprint {
	b := sv.NodeBlueprint(daemon.RoleWatchdog, "watchdog", "--dir", leaseMount, "--name", name)
	b.Config.StopTimeout = new(WholeSeconds(watchdogGrace))
	b.Host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyAlways}
	b.Host.NetworkMode = "none"
	b.Host.CapAdd = []string{"DAC_OVERRIDE"} // gives access to the shared directory, which the node's user owns
	allowKilling(b.Host)
	b.Host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: leaseMount}}
	return b
}

// EnsureWatchdog implements engine.Leases.
func (sv *Supervisor) EnsureWatchdog(ctx context.Context, dir string, check func(ctx context.Context, dir, name string) error) error {
	name := sv.toolbox.Binary.Digest[:16]
	b := sv.wantWatchdog(dir, name)
	c, err := sv.RunOwn(ctx, b, false, toolbox.DiscardProgress, func(ctx context.Context, _ container.InspectResponse) error { return check(ctx, dir, name) })
	if errs.CodeOf(err) == errs.DockerTimeout && c.ContainerJSONBase != nil && ctx.Err() == nil { // it hangs, so the next attempt starts another process
		err = errors.Join(err, sv.KillContainer(ctx, c.ID))
	}
	return err
}

// RemoveWatchdog implements engine.Leases.
func (sv *Supervisor) RemoveWatchdog(ctx context.Context) error {
	_, err := sv.RemoveWatchdogs(ctx, func(container.Summary) bool { return true })
	return err
}

// RemoveWatchdogs removes the selected watchdog containers, and returns their names.
func (sv *Supervisor) RemoveWatchdogs(ctx context.Context, selected func(container.Summary) bool) (gone []string, err error) {
	p := daemon.Part{Role: daemon.RoleWatchdog}
	all, err := sv.ContainersOf(ctx, p)
	for _, c := range all {
		if !selected(c) {
			continue
		}
		if err := sv.RemoveContainer(ctx, p, c.ID, watchdogGrace); err != nil {
			return gone, err
		}
		sv.toolbox.DropServerImage(ctx, c.ImageID)
		gone = append(gone, daemon.NameOf(c))
	}
	return gone, err
}

// VolumeUsers implements engine.Leases.
func (sv *Supervisor) VolumeUsers(ctx context.Context, project string) (users []engine.VolumeUser, err error) {
	all, err := sv.ProjectContainers(ctx)
	for _, c := range all {
		if of := c.Labels[daemon.LabelProject]; (project == "" || of == project) && daemon.MountsVolume(c.Mounts) {
			users = append(users, engine.VolumeUser{ID: c.ID, Project: of, Deployment: c.Labels[daemon.LabelDeployment]})
		}
	}
	return users, err
}

// SetAutoRestart implements engine.Leases.
func (sv *Supervisor) SetAutoRestart(ctx context.Context, id string, enabled bool) error {
	c, err := sv.InspectContainer(ctx, id)
	if err == nil && c.HostConfig != nil && c.HostConfig.RestartPolicy.IsNone() == enabled {
		policy := container.RestartPolicy{Name: container.RestartPolicyDisabled}
		if enabled && c.Config.Labels[daemon.LabelRole] == daemon.RoleApp && c.Config.Labels[daemon.LabelTask] == "" {
			policy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: MaxRetries}
		}
		err = sv.Call(ctx, "change the restart policy of container "+id, func(ctx context.Context) error {
			_, err := sv.API.ContainerUpdate(ctx, id, container.UpdateConfig{RestartPolicy: policy})
			return err
		})
	}
	return daemon.IgnoreNotFound(err)
}

// KillContainer implements engine.Leases.
func (sv *Supervisor) KillContainer(ctx context.Context, id string) error {
	// Unlike a kill request, a stop request also ends a paused container, and succeeds for a stopped one.
	return daemon.IgnoreNotFound(sv.ensureStopped(ctx, id, func() error {
		return sv.Call(ctx, "kill container "+id, func(ctx context.Context) error {
			return sv.API.ContainerStop(ctx, id, container.StopOptions{Timeout: new(0)})
		})
	}))
}
