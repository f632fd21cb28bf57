package docker

import (
	"cmp"
	"context"
	"errors"
	"io"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

// hostCgroups is where a helper container mounts the machine's cgroups.
const hostCgroups = "/cgroup"

// cgroupsMount gives a helper container write access to the machine's cgroups.
var cgroupsMount = mount.Mount{Type: mount.TypeBind, Source: "/sys/fs/cgroup", Target: hostCgroups}

// helper describes a helper container: a short-lived container that runs a command of Kontiki's binary as root.
type helper struct {
	purpose string // completes "create a helper container to" in errors
	project string // "" if it serves the whole node
	image   string // "" for this binary's image, which is created if necessary
	// args is the command. A helper without one is never started, and only gives the engine access to its mounts.
	args []string
	env  []string
	// host has the mounts, limits and privileges. A helper has no capabilities and no network, unless host grants them.
	host container.HostConfig
}

// runHelper runs a helper container with the given input and output; see stream.
func (e *Engine) runHelper(ctx context.Context, h helper, in io.Reader, out io.Writer) error {
	return e.withHelper(ctx, h, func(id string) error { return e.stream(ctx, id, in, out) })
}

// withHelper creates a helper container, calls use with its ID, and removes it. It keeps the image, because importing it
// takes longer than most snapshots. dropOldImages removes it after an upgrade.
func (e *Engine) withHelper(ctx context.Context, h helper, use func(id string) error) (err error) {
	var id string
	for range 3 { // the image may be removed with a site's server just before it is used here
		if id, err = e.createHelper(ctx, h); !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err != nil {
		return err
	}
	defer func() { // remove it even if it never started or does not exit
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), e.limits.call)
		defer cancel()
		// Only an application's image declares anonymous volumes.
		err := e.api.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: h.args == nil})
		if cerrdefs.IsConflict(err) { // the engine is already removing it, and its volumes are in use until then
			err = e.waitRemoved(ctx, id, err)
		}
		if ignoreNotFound(err) != nil {
			e.cfg.Logger.Warn("cannot remove a helper container", "container", id, "error", err)
		}
	}()
	return use(id)
}

// createHelper creates a helper container. The engine removes it when it exits, even if this process is gone by then. If it
// never starts, sweepHelpers removes it after a crash.
func (e *Engine) createHelper(ctx context.Context, h helper) (id string, err error) {
	if h.image == "" {
		if h.image, err = e.ensureImage(ctx, discardProgress); err != nil {
			return "", err
		}
	}
	h.host.NetworkMode = cmp.Or(h.host.NetworkMode, "none")
	config := container.Config{Image: h.image, Labels: e.labels(part{role: roleCopy, project: h.project}), NetworkDisabled: h.host.NetworkMode.IsNone()}
	config.Labels[labelProcess] = e.process()
	if h.args == nil {
		config.Entrypoint, config.Labels[labelImage] = []string{"none"}, h.image
	} else {
		config.Entrypoint, config.Cmd, config.Env, config.User = []string{binaryPath}, h.args, h.env, "0:0"
		config.AttachStdin, config.OpenStdin, config.StdinOnce, config.AttachStdout, config.AttachStderr = true, true, true, true, true
		h.host.CapDrop, h.host.SecurityOpt = []string{"ALL"}, append([]string{"no-new-privileges:true"}, h.host.SecurityOpt...)
		h.host.ReadonlyRootfs, h.host.AutoRemove, h.host.LogConfig = true, true, container.LogConfig{Type: "none"}
	}
	// A canceled request could still create the container, which would then keep its volumes from being removed.
	created, err := query(context.WithoutCancel(ctx), e, "create a helper container to "+h.purpose, func(ctx context.Context) (container.CreateResponse, error) {
		return e.api.ContainerCreate(ctx, &config, &h.host, nil, nil, "")
	})
	return created.ID, err
}

// sweepHelpers removes the helper containers of earlier processes.
func (e *Engine) sweepHelpers(ctx context.Context) error {
	helpers, failed := e.listContainers(ctx, "helper containers", container.ListOptions{All: true, Filters: labelled(e.labels(part{role: roleCopy}))})
	for _, c := range helpers {
		if c.Labels[labelProcess] == e.process() || copied(c.Labels, c.ImageID) {
			continue
		}
		err := e.call(ctx, "remove container "+c.ID, func(ctx context.Context) error {
			return e.api.ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true})
		})
		if !cerrdefs.IsConflict(err) { // a conflict means that it is already being removed
			failed = errors.Join(failed, ignoreNotFound(err))
		}
	}
	return failed
}
