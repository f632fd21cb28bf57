package apps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
)

// A task runs as the deployment's application container, with a different configuration. It is therefore found, logged
// and removed like any application container, and the next task or the application itself replaces it.

// taskRetries is how often the engine restarts a failed one-shot service with the restart policy on-failure.
const taskRetries = 5

// StartTask implements engine.Containers.
func (rn *Runner) StartTask(ctx context.Context, d *fsm.Deployment, n int, env map[string]string) error {
	p := daemon.App(d.Project, d.ID)
	unlock, err := rn.Lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	img, err := rn.images.ImageOf(ctx, d)
	if err != nil {
		return err
	}
	want, err := rn.wantTask(d, n, env, img)
	if err != nil {
		return err
	}
	if err := rn.networks.JoinNetwork(ctx, d, &want); err != nil {
		return err
	}
	have, err := rn.FindContainers(ctx, p)
	if err != nil {
		return err
	}
	id := ""
	for _, c := range have {
		switch {
		case c.Config.Labels[daemon.LabelTask] != strconv.Itoa(n):
			if err := rn.containers.RemoveContainer(ctx, p, c.ID, d.Spec.Container.StopGrace.Std()); err != nil {
				return err
			}
		case c.State.Status != container.StateCreated:
			return nil
		default:
			if _, err := rn.containers.StopIfOrphaned(ctx, c); err != nil {
				return err
			}
			id = c.ID
		}
	}
	if id == "" {
		if err := rn.prepareApp(ctx, d, env, img, want); err != nil {
			return err
		}
		if id, err = rn.containers.CreateContainer(ctx, want, nil); err != nil {
			return containers.Refused(p, err)
		}
	}
	return containers.Refused(p, rn.StartContainer(ctx, id))
}

// wantTask returns the blueprint of the deployment's nth task.
func (rn *Runner) wantTask(d *fsm.Deployment, n int, env map[string]string, img image.InspectResponse) (daemon.Blueprint, error) {
	var release *fsm.ReleaseCommand
	if all := d.Spec.Container.Release; n < len(all) {
		release, env = &all[n], maps.Clone(env)
		for name, key := range release.Env {
			env[name] = env[key]
		}
	}
	b, err := rn.wantApp(d, env, img)
	if err != nil {
		return b, err
	}
	runOnce(b)
	if c := d.Spec.Container.Compose; release == nil && c != nil && c.Restart == fsm.RestartOnFailure {
		b.Host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: taskRetries}
	}
	if release != nil {
		b.Config.Cmd, b.Config.User, b.Config.WorkingDir = release.Command, cmp.Or(release.User, b.Config.User), cmp.Or(release.WorkingDir, b.Config.WorkingDir)
	}
	b.Config.Labels[daemon.LabelTask] = strconv.Itoa(n)
	b.Config.Labels[daemon.LabelConfig], err = b.Digest()
	return b, err
}

// WaitTask implements engine.Containers.
func (rn *Runner) WaitTask(ctx context.Context, project, deployment string, output func(line string)) error {
	p := daemon.App(project, deployment)
	found, err := rn.FindContainers(ctx, p)
	if err != nil {
		return err
	}
	if len(found) == 0 || found[0].State.Status == container.StateCreated {
		return errs.New(errs.NotFound, "%s has not been started", p)
	}
	c, read := found[0], time.Time{}
	for {
		finished := daemon.Ended(c.State) // check for the exit before reading the output, so that no output is missed
		err := rn.containers.ReadLogs(ctx, c.ID, containers.LogOptions{Since: read, Follow: !finished}, func(at time.Time, _ bool, line string) error {
			output(line)
			if !at.Before(read) {
				read = at.Add(time.Nanosecond)
			}
			return nil
		})
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			return err
		case finished:
			failure, err := rn.containers.Failure(ctx, c)
			if failure == "" {
				// A completed task does not run again, so its files must survive a power failure.
				if slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.RW && m.Type != mount.TypeTmpfs }) {
					rn.FlushData(ctx)
				}
				return err
			}
			if c.State.ExitCode == 255 {
				failure += " (Docker also reports that code after a power failure or a crash of its engine, so the command may be half done)"
			}
			return endedError{errs.New(errs.Unhealthy, "%s", failure)}
		}
		if c, err = rn.InspectContainer(ctx, c.ID); cerrdefs.IsNotFound(err) {
			return errs.New(errs.NotFound, "%s was removed while it was running", p)
		}
		if err == nil && !daemon.Ended(c.State) {
			err = backoff.For(ctx, 50*time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
}
