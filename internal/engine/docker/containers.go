package docker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/base/fault"
)

// list returns this node's containers of the part, in any state.
func (e *Engine) list(ctx context.Context, p part) ([]container.Summary, error) {
	listed, err := e.listContainers(ctx, "containers for "+p.String(), container.ListOptions{All: true, Filters: labelled(e.labels(p))})
	return slices.DeleteFunc(listed, func(c container.Summary) bool { return !e.owned(c.Labels, c.ImageID, p) }), err
}

// find inspects this node's containers of the part, in any state.
func (e *Engine) find(ctx context.Context, p part) ([]container.InspectResponse, error) {
	listed, err := e.list(ctx, p)
	if err != nil {
		return nil, err
	}
	var found []container.InspectResponse
	for _, l := range listed {
		c, err := e.inspect(ctx, l.ID)
		switch {
		case cerrdefs.IsNotFound(err):
			continue
		case err != nil:
			return nil, err
		case e.owned(c.Config.Labels, c.Image, p):
			found = append(found, c)
		}
	}
	return found, nil
}

// inspect inspects a container by ID or name.
func (e *Engine) inspect(ctx context.Context, id string) (c container.InspectResponse, err error) {
	err = e.call(ctx, "inspect container "+id, func(ctx context.Context) (err error) {
		c, err = e.api.ContainerInspect(ctx, id)
		if err == nil && (c.ContainerJSONBase == nil || c.State == nil || c.Config == nil || c.NetworkSettings == nil) {
			err = errors.New("incomplete response from the Docker engine")
		}
		return err
	})
	if err == nil {
		correctHealth(c, time.Now(), func(project string, since time.Time) bool {
			return e.cfg.PausedSince != nil && e.cfg.PausedSince(ctx, project, since)
		})
	}
	return c, err
}

// choose picks a container that matches the blueprint, preferring a running one. keep is nil if none matches.
func choose(have []container.InspectResponse, want blueprint) (keep *container.InspectResponse, rest []container.InspectResponse) {
	best := -1
	for i, c := range have {
		if !want.fit(c) {
			continue
		}
		if best < 0 || c.State.Running && !have[best].State.Running {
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
func (e *Engine) startExisting(ctx context.Context, p part, keep *container.InspectResponse, grace time.Duration) (*container.InspectResponse, error) {
	if keep == nil || keep.State.Running {
		return keep, nil
	}
	for again := false; ; again = true {
		failed := e.start(ctx, keep.ID)
		if failed != nil && !cerrdefs.IsInternal(failed) {
			return nil, refused(p, failed)
		}
		c, err := e.inspect(ctx, keep.ID)
		switch {
		case err != nil:
			return nil, err
		case failed == nil || c.State.Running:
			return &c, nil
		case again:
			e.cfg.Logger.Warn("replacing a container that cannot be started; its volumes are kept", p.attrs("container", keep.ID, "error", failed)...)
			return nil, e.removeWith(ctx, p, keep.ID, grace, false)
		}
		select {
		case <-time.After(startRetryDelay):
		case <-ctx.Done():
			return nil, failed
		}
	}
}

func nameOf(c container.Summary) string {
	if len(c.Names) == 0 {
		return ""
	}
	return strings.TrimPrefix(c.Names[0], "/")
}

// endpointOf returns the URL of a container from its list entry. The container publishes at most one port.
func endpointOf(c container.Summary) string {
	for _, p := range c.Ports {
		if p.PublicPort != 0 {
			return "http://" + net.JoinHostPort(p.IP, strconv.Itoa(int(p.PublicPort)))
		}
	}
	return hostEndpoint(c.Labels, c.HostConfig.NetworkMode)
}

// published returns the URL of a running container, or "" if it publishes no port or is disconnected from its network.
func published(c container.InspectResponse) string {
	for _, bindings := range c.NetworkSettings.Ports {
		for _, b := range bindings {
			if b.HostPort != "" {
				return "http://" + net.JoinHostPort(b.HostIP, b.HostPort)
			}
		}
	}
	if c.ContainerJSONBase == nil || c.HostConfig == nil || !c.State.Running {
		return ""
	}
	return hostEndpoint(c.Config.Labels, string(c.HostConfig.NetworkMode))
}

// createContainer creates a container from the blueprint without starting it. An old container with the same name is renamed and
// keeps running.
func (e *Engine) createContainer(ctx context.Context, want blueprint, old []container.InspectResponse) (string, error) {
	for _, c := range old {
		if strings.TrimPrefix(c.Name, "/") != want.name {
			continue
		}
		if err := e.rename(ctx, c.ID, want.name+"-old-"+c.ID[:min(12, len(c.ID))]); err != nil {
			return "", err
		}
	}
	if err := fault.Point("docker.create.before"); err != nil {
		return "", err
	}
	want.config.Labels[labelImage] = want.config.Image
	config := *want.config
	config.Env = slices.Concat(config.Env, want.extraEnv)
	expand(&config, want.private)
	var made container.CreateResponse
	err := e.call(ctx, "create container "+want.name, func(ctx context.Context) (err error) {
		return retryOnRemoval(func() error {
			made, err = e.api.ContainerCreate(ctx, &config, want.host, want.network, nil, want.name)
			return err
		})
	})
	if err != nil {
		made.ID, err = e.adopt(ctx, want, err)
	}
	if err != nil {
		return "", err
	}
	e.cfg.Logger.Info("container created", want.part.attrs("container", want.name)...)
	return made.ID, fault.Point("docker.create.after")
}

// adopt looks up the container with the wanted name after a create request has failed, because the engine may have
// created the container and only the response was lost. The container is accepted only if its labels show that it
// belongs to this node.
func (e *Engine) adopt(ctx context.Context, want blueprint, failed error) (string, error) {
	c, err := e.inspect(ctx, want.name)
	switch {
	case err != nil:
		return "", failed
	case !e.owned(c.Config.Labels, c.Image, want.part):
		return "", errs.New(errs.Conflict, "the container name %s is required for %s, but is in use by a container that Kontiki does not manage", want.name, want.part).
			WithHint("rename the existing container: docker rename %s another-name", want.name)
	case !want.fit(c):
		return "", failed
	}
	return c.ID, nil
}

func (e *Engine) rename(ctx context.Context, id, name string) error {
	if err := fault.Point("docker.rename.before"); err != nil {
		return err
	}
	err := e.call(ctx, "rename container "+id, func(ctx context.Context) error {
		return e.api.ContainerRename(ctx, id, name)
	})
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	return fault.Point("docker.rename.after")
}

func (e *Engine) start(ctx context.Context, id string) error {
	if err := e.admit(ctx, id); err != nil {
		return err
	}
	if err := fault.Point("docker.start.before"); err != nil {
		return err
	}
	err := e.call(ctx, "start container "+id, func(ctx context.Context) error {
		return e.api.ContainerStart(ctx, id, container.StartOptions{})
	})
	if err != nil {
		return err
	}
	return fault.Point("docker.start.after")
}

// unpause resumes a part's paused containers, so that their pending requests can continue. A container that cannot be
// resumed stays marked as paused.
func (e *Engine) unpause(ctx context.Context, p part, all []container.InspectResponse) error {
	for _, c := range all {
		if !c.State.Paused {
			continue
		}
		if err := fault.Point("docker.unpause.before"); err != nil {
			return err
		}
		err := e.call(ctx, "unpause container "+c.ID, func(ctx context.Context) error { return e.api.ContainerUnpause(ctx, c.ID) })
		if err != nil {
			e.cfg.Logger.Warn("cannot resume a paused container", p.attrs("container", c.ID, "error", err)...)
			continue
		}
		c.State.Paused = false
		e.cfg.Logger.Info("paused container resumed", p.attrs("container", c.ID)...)
		if err := fault.Point("docker.unpause.after"); err != nil {
			return err
		}
	}
	return nil
}

// remove stops a container within grace, saves an application's last output, and removes the container with its
// anonymous volumes. A missing container is not an error.
func (e *Engine) remove(ctx context.Context, p part, id string, grace time.Duration) error {
	return e.removeWith(ctx, p, id, grace, true)
}

// removeWith is like remove, but removes anonymous volumes only if volumes is set. Volumes that the project has adopted
// are always kept.
func (e *Engine) removeWith(ctx context.Context, p part, id string, grace time.Duration, volumes bool) error {
	if volumes && p.role == roleApp {
		holds, err := e.holdsData(ctx, p, id)
		if err != nil {
			return err
		}
		volumes = !holds
	}
	if err := fault.Point("docker.remove.before"); err != nil {
		return err
	}
	seconds := wholeSeconds(grace)
	err := callWithin(ctx, e.limits.call+grace, "stop container "+id, func(ctx context.Context) error {
		return e.api.ContainerStop(ctx, id, container.StopOptions{Timeout: &seconds})
	})
	if err == nil {
		e.keepOutput(ctx, p, id, grace)
		err = e.call(ctx, "remove container "+id, func(ctx context.Context) error {
			return e.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: volumes})
		})
	}
	if cerrdefs.IsConflict(err) { // it is already being removed
		err = e.waitRemoved(ctx, id, err)
	}
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	e.cfg.Logger.Info("container removed", p.attrs("container", id)...)
	return fault.Point("docker.remove.after")
}

// wholeSeconds rounds up to seconds, the engine's smallest unit.
func wholeSeconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }

// waitRemoved waits until the container no longer exists.
func (e *Engine) waitRemoved(ctx context.Context, id string, conflict error) error {
	ctx, cancel := context.WithTimeout(ctx, e.limits.call)
	defer cancel()
	for {
		if _, err := e.inspect(ctx, id); err != nil {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return errs.New(errs.DockerTimeout, "container %s was not removed in time: %w", id, fmt.Errorf("%w: %w", conflict, ctx.Err()))
		}
	}
}
