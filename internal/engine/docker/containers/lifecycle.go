package containers

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// choose picks a container that matches the blueprint. It prefers one that has the blueprint's volumes, because another tool may have
// copied the labels to a container with other data, and then a running one. keep is nil if none matches.
func choose(have []container.InspectResponse, want daemon.Blueprint) (keep *container.InspectResponse, rest []container.InspectResponse) {
	rank := func(c container.InspectResponse) (n int) {
		for _, m := range want.Host.Mounts {
			if m.Type == mount.TypeVolume && slices.ContainsFunc(c.Mounts, func(o container.MountPoint) bool { return o.Name == m.Source }) {
				n += 2
			}
		}
		if c.State.Running {
			n++
		}
		return n
	}
	best := -1
	for i, c := range have {
		if want.Fit(c) && (best < 0 || rank(c) > rank(have[best])) {
			best = i
		}
	}
	for i, c := range have {
		if i == best {
			keep = &c
			continue
		}
		rest = append(rest, c)
	}
	return keep, rest
}

// startRetryDelay is the delay before a failed container start is retried.
const startRetryDelay = time.Second

// startExisting starts the container that choose picked, unless it is already running. If the start fails twice, it
// removes the container and returns nil. The reason is that an engine crash during a start can leave a container that
// never starts again, and a new container is always equivalent. The removed container's anonymous volumes are kept for
// manual recovery, but the new container does not use them.
func (sv *Supervisor) startExisting(ctx context.Context, p daemon.Part, keep *container.InspectResponse, grace time.Duration) (*container.InspectResponse, error) {
	if keep == nil || keep.State.Running {
		return keep, nil
	}
	for again := false; ; again = true {
		failed := sv.StartContainer(ctx, keep.ID)
		if failed != nil && !cerrdefs.IsInternal(failed) {
			return nil, Refused(p, failed)
		}
		c, err := sv.InspectContainer(ctx, keep.ID)
		switch {
		case err != nil:
			return nil, err
		case failed == nil || c.State.Running:
			return &c, nil
		case errs.CodeOf(failed) == errs.DiskFull && daemon.MountsVolume(c.Mounts): // its data outside the volumes could not be saved either
			return nil, failed
		case again:
			sv.Config.Logger.Warn("replacing a container that cannot be started; its volumes are kept", p.Attrs("container", keep.ID, "error", failed)...)
			return nil, sv.removeWith(ctx, p, keep.ID, grace, false)
		}
		select {
		case <-time.After(startRetryDelay):
		case <-ctx.Done():
			return nil, failed
		}
	}
}

// CreateContainer creates a container from the blueprint without starting it. An old container with the same name is renamed and
// keeps running.
func (sv *Supervisor) CreateContainer(ctx context.Context, want daemon.Blueprint, old []container.InspectResponse) (string, error) {
	commands := slices.Concat([]string(want.Config.Entrypoint), want.Config.Cmd)
	if want.Config.Healthcheck != nil {
		commands = append(commands, want.Config.Healthcheck.Test...)
	}
	if err := fsm.CheckCommandSecrets(commands, want.Private); err != nil {
		return "", err
	}
	for _, c := range old {
		if strings.TrimPrefix(c.Name, "/") != want.Name {
			continue
		}
		if err := sv.rename(ctx, c.ID, want.Name+"-old-"+c.ID[:min(12, len(c.ID))]); err != nil {
			return "", err
		}
	}
	if err := fault.Point("docker.create.before"); err != nil {
		return "", err
	}
	want.Config.Labels[daemon.LabelImage] = want.Config.Image
	config := *want.Config
	config.Env = slices.Concat(config.Env, want.ExtraEnv)
	expand(&config, want.Private)
	var made container.CreateResponse
	err := sv.Call(ctx, "create container "+want.Name, func(ctx context.Context) (err error) {
		return daemon.RetryOnRemoval(func() error {
			made, err = sv.API.ContainerCreate(ctx, &config, want.Host, want.Network, nil, want.Name)
			return err
		})
	})
	if err != nil {
		made.ID, err = sv.adopt(ctx, want, err)
	}
	if err != nil {
		return "", err
	}
	if err := sv.CheckMounted(ctx, want.Host.Mounts); err != nil {
		return "", errors.Join(err, sv.RemoveContainer(context.WithoutCancel(ctx), want.Part, made.ID, 0))
	}
	sv.FlushNewVolumes(ctx, want.Host.Mounts)
	sv.Config.Logger.Info("container created", want.Part.Attrs("container", want.Name)...)
	return made.ID, fault.Point("docker.create.after")
}

// adopt looks up the container with the wanted name after a create request has failed, because the engine may have
// created the container and only the response was lost. The container is accepted only if its labels show that it
// belongs to this node.
func (sv *Supervisor) adopt(ctx context.Context, want daemon.Blueprint, failed error) (string, error) {
	c, err := sv.InspectContainer(ctx, want.Name)
	switch {
	case err != nil:
		return "", failed
	case !sv.Owns(c.Config.Labels, c.Image, want.Part):
		return "", errs.New(errs.Conflict, "the container name %s is required for %s, but is in use by a container that Kontiki does not manage", want.Name, want.Part).
			WithHint("rename the existing container: docker rename %s another-name", want.Name)
	case !want.Fit(c):
		return "", failed
	}
	return c.ID, nil
}

func (sv *Supervisor) rename(ctx context.Context, id, name string) error {
	if err := fault.Point("docker.rename.before"); err != nil {
		return err
	}
	err := sv.Call(ctx, "rename container "+id, func(ctx context.Context) error {
		return sv.API.ContainerRename(ctx, id, name)
	})
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	return fault.Point("docker.rename.after")
}

// Unpause resumes a part's paused containers, so that their pending requests can continue. A container that cannot be
// resumed stays marked as paused.
func (sv *Supervisor) Unpause(ctx context.Context, p daemon.Part, all []container.InspectResponse) error {
	for _, c := range all {
		if !c.State.Paused {
			continue
		}
		if err := fault.Point("docker.unpause.before"); err != nil {
			return err
		}
		err := sv.Call(ctx, "unpause container "+c.ID, func(ctx context.Context) error { return sv.API.ContainerUnpause(ctx, c.ID) })
		if err != nil {
			sv.Config.Logger.Warn("cannot resume a paused container", p.Attrs("container", c.ID, "error", err)...)
			continue
		}
		c.State.Paused = false
		sv.Config.Logger.Info("paused container resumed", p.Attrs("container", c.ID)...)
		if err := fault.Point("docker.unpause.after"); err != nil {
			return err
		}
	}
	return nil
}

// Halt stops a part's containers, each within grace, and keeps them.
func (sv *Supervisor) Halt(ctx context.Context, p daemon.Part, all []container.InspectResponse, grace time.Duration) error {
	if err := sv.Unpause(ctx, p, all); err != nil {
		return err
	}
	for _, c := range all {
		if err := daemon.IgnoreNotFound(sv.stop(ctx, c.ID, grace)); err != nil {
			return err
		}
	}
	return nil
}

// RemoveContainer stops a container within grace, saves an application's last output and data, and removes the container
// with its anonymous volumes. A missing container is not an error.
func (sv *Supervisor) RemoveContainer(ctx context.Context, p daemon.Part, id string, grace time.Duration) error {
	return sv.removeWith(ctx, p, id, grace, true)
}

// removeWith is like RemoveContainer, but removes anonymous volumes only if volumes is set. Volumes that the project has adopted
// are always kept.
func (sv *Supervisor) removeWith(ctx context.Context, p daemon.Part, id string, grace time.Duration, volumes bool) error {
	if volumes && p.Role == daemon.RoleApp {
		holds, err := sv.volumes.HoldsData(ctx, p, id)
		if err != nil {
			return err
		}
		volumes = !holds
	}
	if err := fault.Point("docker.remove.before"); err != nil {
		return err
	}
	err := sv.stopAndRemove(ctx, p, id, grace, volumes)
	if cerrdefs.IsConflict(err) { // the engine continues a start whose request was canceled
		if c, failed := sv.InspectContainer(ctx, id); failed == nil && c.State.Status != container.StateRemoving {
			if err = sv.AwaitServer(ctx, c); err == nil {
				err = sv.stopAndRemove(ctx, p, id, grace, volumes)
			}
		}
	}
	if cerrdefs.IsConflict(err) { // it is already being removed
		err = sv.WaitRemoved(ctx, id, err)
	}
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	sv.Config.Logger.Info("container removed", p.Attrs("container", id)...)
	return fault.Point("docker.remove.after")
}

// stopAndRemove never forces the removal, so the engine returns a conflict instead of killing a container that is running again.
func (sv *Supervisor) stopAndRemove(ctx context.Context, p daemon.Part, id string, grace time.Duration, volumes bool) error {
	if err := sv.stop(ctx, id, grace); err != nil {
		return err
	}
	sv.keepOutput(ctx, p, id, grace)
	if err := sv.saveData(ctx, p, id); err != nil {
		return err
	}
	if sv.Config.OnRemove != nil {
		sv.Config.OnRemove(id)
	}
	return sv.Call(ctx, "remove container "+id, func(ctx context.Context) error {
		return sv.API.ContainerRemove(ctx, id, container.RemoveOptions{RemoveVolumes: volumes})
	})
}

// exitKilled is the exit code after SIGKILL.
const exitKilled = 137

// stop stops a container within grace, and ensures that it leaves no orphaned processes.
func (sv *Supervisor) stop(ctx context.Context, id string, grace time.Duration) error {
	return sv.ensureStopped(ctx, id, func() error { return sv.requestStop(ctx, id, grace) })
}

// requestStop has the engine stop a container within grace.
func (sv *Supervisor) requestStop(ctx context.Context, id string, grace time.Duration) error {
	if deadline, interrupted := sv.stopping.Load(id); interrupted { // many programs exit at once on a second signal
		waiting, cancel := context.WithDeadline(ctx, deadline.(time.Time))
		exited, failed := sv.API.ContainerWait(waiting, id, container.WaitConditionNotRunning)
		select {
		case <-exited:
		case <-failed: // the request below reports a lasting error
		}
		cancel()
	}
	seconds, began := WholeSeconds(grace), time.Now()
	err := daemon.CallWithin(ctx, sv.Limits.Call+grace, "stop container "+id, func(ctx context.Context) error {
		return sv.API.ContainerStop(ctx, id, container.StopOptions{Timeout: &seconds})
	})
	sv.inspections.forget(id) // the event may arrive after the next check
	if err == nil && grace > time.Second && time.Since(began) >= grace {
		if c, err := sv.InspectContainer(ctx, id); err == nil && c.State.ExitCode == exitKilled { // otherwise the engine was slow
			sv.Config.Logger.Warn("a container did not stop within its grace period and was killed, which loses unsaved data", "container", id, "grace", grace)
			engine.Killed(ctx)
		}
	}
	if err == nil || cerrdefs.IsNotFound(err) {
		sv.stopping.Delete(id)
	} else if ctx.Err() != nil {
		sv.stopping.LoadOrStore(id, began.Add(grace))
	}
	return err
}

// finishStop stops a container, which may be nil, if it has orphaned processes or its stop was interrupted. The engine continues a
// stop after its request is canceled, so such a container would exit soon after it was reported as running.
func (sv *Supervisor) finishStop(ctx context.Context, c *container.InspectResponse, grace time.Duration) (*container.InspectResponse, error) {
	if c == nil {
		return nil, nil
	}
	if _, interrupted := sv.stopping.Load(c.ID); interrupted {
		if err := sv.stop(ctx, c.ID, grace); err != nil {
			return nil, err
		}
	} else if orphaned, err := sv.StopIfOrphaned(ctx, *c); err != nil || !orphaned {
		return c, err
	}
	stopped, err := sv.InspectContainer(ctx, c.ID)
	return &stopped, err
}

// WholeSeconds rounds up to seconds, the engine's smallest unit.
func WholeSeconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }

// expand replaces the references to private variables in a container's configuration. It runs after the configuration
// digest is computed, because the digest must not depend on secrets.
func expand(config *container.Config, private map[string]string) {
	if len(private) == 0 {
		return
	}
	all := func(words []string) []string {
		words = slices.Clone(words)
		for i, word := range words {
			words[i] = fsm.ExpandPrivate(word, private)
		}
		return words
	}
	config.Cmd, config.Entrypoint, config.Labels = all(config.Cmd), all(config.Entrypoint), maps.Clone(config.Labels)
	for name, value := range config.Labels {
		config.Labels[name] = fsm.ExpandPrivate(value, private)
	}
	if config.Healthcheck != nil {
		check := *config.Healthcheck
		check.Test = all(check.Test)
		config.Healthcheck = &check
	}
}

// StopTimeout returns the grace period that a container was created with.
func (sv *Supervisor) StopTimeout(c container.InspectResponse) time.Duration {
	if c.Config.StopTimeout == nil {
		return sv.Limits.Grace
	}
	return time.Duration(*c.Config.StopTimeout) * time.Second
}

// Refused classifies an engine error: either the engine rejected the application's spec, or the engine itself failed.
func Refused(p daemon.Part, err error) error {
	switch {
	case err == nil || errs.CodeOf(err) != errs.DockerError || p.Role != daemon.RoleApp:
		return err
	case cerrdefs.IsNotFound(err): // during a create, only the image can be missing
		return errs.New(errs.ImageMissing, "the image of %s was not found: %w", p, err)
	case !cerrdefs.IsInvalidArgument(err):
		return err
	}
	for text, field := range map[string]string{"CPUs": "resources.cpu", "memory limit": "resources.memory", "executable file not found": "command",
		"exec:": "command", "mount": "volumes"} {
		if strings.Contains(err.Error(), text) {
			return errs.New(errs.Invalid, "the Docker engine rejected %s: %w", p, err).WithField(field)
		}
	}
	return errs.New(errs.Invalid, "the Docker engine rejected %s: %w", p, err)
}
