package docker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/internal/engine"
)

const (
	leaseMount = "/lease"
	// watchdogGrace must exceed the time that a stopping watchdog waits before it kills the containers that have a lease.
	watchdogGrace = 20 * time.Second
)

// wantWatchdog returns the watchdog's blueprint. The engine restarts it after a crash, and with the engine itself.
func (e *Engine) wantWatchdog(dir, name string) blueprint {
	b := e.nodeBlueprint(roleWatchdog, "watchdog", "--dir", leaseMount, "--name", name)
	b.config.StopTimeout = new(wholeSeconds(watchdogGrace))
	b.host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyAlways}
	b.host.NetworkMode, b.host.PidMode, b.host.CgroupnsMode = "none", "host", container.CgroupnsModeHost
	b.host.CapAdd = []string{"DAC_OVERRIDE", "KILL"}                                        // DAC_OVERRIDE gives access to the shared directory, which the node's user owns
	b.host.SecurityOpt = append(b.host.SecurityOpt, "label=disable", "apparmor=unconfined") // to signal containers with any profile
	b.host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: leaseMount}}
	return b
}

// EnsureWatchdog implements engine.Leases.
func (e *Engine) EnsureWatchdog(ctx context.Context, dir string, check func(ctx context.Context, dir, name string) error) error {
	name := e.binary.digest[:16]
	b := e.wantWatchdog(dir, name)
	c, err := e.runOwn(ctx, b, false, discardProgress, func(ctx context.Context, _ container.InspectResponse) error { return check(ctx, dir, name) })
	if errs.CodeOf(err) == errs.DockerTimeout && c.ContainerJSONBase != nil && ctx.Err() == nil { // it hangs, so the next attempt starts another process
		err = errors.Join(err, e.KillContainer(ctx, c.ID))
	}
	return err
}

// RemoveWatchdog implements engine.Leases.
func (e *Engine) RemoveWatchdog(ctx context.Context) error {
	_, err := e.removeWatchdogs(ctx, func(container.Summary) bool { return true })
	return err
}

func (e *Engine) removeWatchdogs(ctx context.Context, selected func(container.Summary) bool) (gone []string, err error) {
	p := part{role: roleWatchdog}
	all, err := e.list(ctx, p)
	for _, c := range all {
		if !selected(c) {
			continue
		}
		if err := e.remove(ctx, p, c.ID, watchdogGrace); err != nil {
			return gone, err
		}
		e.dropServerImage(ctx, c.ImageID)
		gone = append(gone, nameOf(c))
	}
	return gone, err
}

func mountsVolume(mounts []container.MountPoint) bool {
	return slices.ContainsFunc(mounts, func(m container.MountPoint) bool { return m.Type == mount.TypeVolume })
}

// VolumeUsers implements engine.Leases.
func (e *Engine) VolumeUsers(ctx context.Context, project string) (users []engine.VolumeUser, err error) {
	all, err := e.projectContainers(ctx)
	for _, c := range all {
		if c.Labels[labelProject] == project && mountsVolume(c.Mounts) {
			users = append(users, engine.VolumeUser{ID: c.ID, Project: project, Deployment: c.Labels[labelDeployment]})
		}
	}
	return users, err
}

// admit returns an error if the container needs a lease to start, and the node has no valid one.
func (e *Engine) admit(ctx context.Context, id string) error {
	if e.cfg.Leases == nil || !e.cfg.Leases.Active() {
		return nil
	}
	c, err := e.inspect(ctx, id)
	if err != nil {
		return err
	}
	labels := c.Config.Labels
	if !isWorkload(labels[labelRole]) || !mountsVolume(c.Mounts) {
		return nil
	}
	return e.cfg.Leases.Admit(ctx, engine.VolumeUser{ID: c.ID, Project: labels[labelProject], Deployment: labels[labelDeployment]})
}

// SetAutoRestart implements engine.Leases.
func (e *Engine) SetAutoRestart(ctx context.Context, id string, enabled bool) error {
	c, err := e.inspect(ctx, id)
	if err == nil && c.HostConfig != nil && c.HostConfig.RestartPolicy.IsNone() == enabled {
		policy := container.RestartPolicy{Name: container.RestartPolicyDisabled}
		if enabled && c.Config.Labels[labelRole] == roleApp && c.Config.Labels[labelTask] == "" {
			policy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: maxRetries}
		}
		err = e.call(ctx, "change the restart policy of container "+id, func(ctx context.Context) error {
			_, err := e.api.ContainerUpdate(ctx, id, container.UpdateConfig{RestartPolicy: policy})
			return err
		})
	}
	return ignoreNotFound(err)
}

// KillContainer implements engine.Leases.
func (e *Engine) KillContainer(ctx context.Context, id string) error {
	// Unlike a kill request, a stop request also ends a paused container, and succeeds for a stopped one.
	err := e.call(ctx, "kill container "+id, func(ctx context.Context) error {
		return e.api.ContainerStop(ctx, id, container.StopOptions{Timeout: new(0)})
	})
	return ignoreNotFound(err)
}
