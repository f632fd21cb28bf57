// Package toolbox provides the image that contains only Kontiki's binary, and runs the short-lived helper containers that do
// what the node's process cannot: read volumes, write to cgroups, signal processes and enter a container's network.
package toolbox

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/internal/engine/docker/daemon"
)

// Toolbox creates the image of one binary, and runs helper containers.
type Toolbox struct {
	*daemon.Client
	Binary Binary

	image         chan struct{} // held while the image is created
	creatingImage atomic.Bool   // whether the image is being created, which is slow
	releases      sync.Map      // the function that releases each container's claim, by container ID
	leftovers     sync.Map      // the Helper of each container that could not be removed, by container ID
}

// New returns the Toolbox of a binary.
func New(cli *daemon.Client, binary Binary) *Toolbox {
	return &Toolbox{Client: cli, Binary: binary, image: make(chan struct{}, 1)}
}

// HostCgroups is where a helper container mounts the machine's cgroups.
const HostCgroups = "/cgroup"

// CgroupsMount gives a helper container write access to the machine's cgroups.
var CgroupsMount = mount.Mount{Type: mount.TypeBind, Source: "/sys/fs/cgroup", Target: HostCgroups}

// Helper describes a helper container: a short-lived container that runs a command of Kontiki's binary as root.
type Helper struct {
	Purpose string // completes "create a helper container to" in errors
	Project string // "" if it serves the whole node
	Image   string // "" for this binary's image, which is created if necessary
	// Program is where the container has Kontiki's binary; "" for BinaryPath.
	Program string
	// Args is the command. A helper without one is never started, and only gives the engine access to its mounts.
	Args []string
	Env  []string
	TTY  bool
	// Host has the mounts, limits and privileges. A helper has no capabilities and no network, unless Host grants them.
	Host container.HostConfig
}

// RunHelper runs a helper container with the given input and output; see Stream.
func (tb *Toolbox) RunHelper(ctx context.Context, h Helper, in io.Reader, out io.Writer) error {
	return tb.WithHelper(ctx, h, func(id string) error { return tb.Stream(ctx, id, in, out) })
}

// WithHelper creates a helper container, calls use with its ID, and removes it. It keeps the image, because importing it
// takes longer than most snapshots. DropOldImages removes it after an upgrade.
func (tb *Toolbox) WithHelper(ctx context.Context, h Helper, use func(id string) error) (err error) {
	var id string
	for range 3 { // the image may be removed with a site's server just before it is used here
		if id, err = tb.CreateHelper(ctx, h); !cerrdefs.IsNotFound(err) {
			break
		}
	}
	if err != nil {
		return err
	}
	defer func() { // remove it even if it never started or does not exit
		if err := tb.RemoveHelper(context.WithoutCancel(ctx), id, h); err != nil {
			tb.Config.Logger.Warn("cannot remove a helper container", "container", id, "error", err)
		}
	}()
	return use(id)
}

// RemoveHelper removes a helper container. If that fails, it leaves the container to RetryHelperRemovals and SweepHelpers.
func (tb *Toolbox) RemoveHelper(ctx context.Context, id string, h Helper) error {
	if release, ok := tb.releases.LoadAndDelete(id); ok {
		defer release.(func())()
	}
	ctx, cancel := context.WithTimeout(ctx, tb.Limits.Call)
	defer cancel()
	// Only an application's image declares anonymous volumes.
	err := tb.API.ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: h.Image != ""})
	if cerrdefs.IsConflict(err) { // the engine is already removing it, and its volumes are in use until then
		err = tb.WaitRemoved(ctx, id, err)
	}
	if daemon.IgnoreNotFound(err) != nil {
		tb.leftovers.Store(id, h)
		return daemon.WrapError("remove helper container "+id, err)
	}
	tb.leftovers.Delete(id)
	return nil
}

// RetryHelperRemovals retries the failed removals of a project's helper containers, which keep their volumes in use.
func (tb *Toolbox) RetryHelperRemovals(ctx context.Context, project string) (err error) {
	for id, h := range tb.leftovers.Range {
		if h := h.(Helper); h.Project == project {
			err = errors.Join(err, tb.RemoveHelper(ctx, id.(string), h))
		}
	}
	return err
}

// CreateHelper creates a helper container. The engine removes it when it exits, even if this process is gone by then. If it
// never starts, SweepHelpers removes it after a crash. The caller must call RemoveHelper.
func (tb *Toolbox) CreateHelper(ctx context.Context, h Helper) (id string, err error) {
	if h.Image == "" {
		if h.Image, err = tb.EnsureImage(ctx, DiscardProgress); err != nil {
			return "", err
		}
	}
	h.Host.NetworkMode = cmp.Or(h.Host.NetworkMode, "none")
	config := container.Config{Image: h.Image, Labels: tb.Labels(daemon.Part{Role: daemon.RoleCopy, Project: h.Project}), NetworkDisabled: h.Host.NetworkMode.IsNone()}
	claim, release := tb.Claim()
	config.Labels[daemon.LabelProcess], config.Labels[daemon.LabelImage] = claim, "" // a label of the image must not hide it from SweepHelpers
	if h.Args == nil {
		config.Entrypoint, config.Labels[daemon.LabelImage] = []string{"none"}, h.Image
	} else {
		config.Entrypoint, config.Cmd, config.Env, config.User = []string{cmp.Or(h.Program, BinaryPath)}, h.Args, h.Env, "0:0"
		config.Tty, config.Healthcheck = h.TTY, &container.HealthConfig{Test: []string{"NONE"}}
		config.AttachStdin, config.OpenStdin, config.StdinOnce, config.AttachStdout, config.AttachStderr = true, true, true, true, true
		h.Host.CapDrop, h.Host.SecurityOpt = []string{"ALL"}, append([]string{"no-new-privileges:true"}, h.Host.SecurityOpt...)
		h.Host.ReadonlyRootfs, h.Host.AutoRemove, h.Host.LogConfig = true, true, container.LogConfig{Type: "none"}
	}
	// A canceled request could still create the container, which would then keep its volumes from being removed.
	created, err := daemon.Query(context.WithoutCancel(ctx), tb.Client, "create a helper container to "+h.Purpose, func(ctx context.Context) (container.CreateResponse, error) {
		return tb.API.ContainerCreate(ctx, &config, &h.Host, nil, nil, "")
	})
	if err != nil {
		release() // the engine may still create the container
		return "", err
	}
	tb.releases.Store(created.ID, release)
	if err := tb.CheckMounted(ctx, h.Host.Mounts); err != nil {
		return "", errors.Join(err, tb.RemoveHelper(context.WithoutCancel(ctx), created.ID, h))
	}
	return created.ID, nil
}

// KilledFirst is the OOM score adjustment of a helper that may use much memory. If the node runs out of it, the services survive.
const KilledFirst = 1000

// SweepHelpers removes the helper containers that this process is not creating or using. It calls listed once it has listed them.
func (tb *Toolbox) SweepHelpers(ctx context.Context, listed func()) error {
	helpers, failed := tb.ListContainers(ctx, "helper containers", container.ListOptions{All: true, Filters: daemon.Labelled(tb.Labels(daemon.Part{Role: daemon.RoleCopy}))})
	listed()
	for _, c := range helpers {
		if tb.Claimed(c.Labels) || daemon.Copied(c.Labels, c.ImageID) {
			continue
		}
		err := tb.Call(ctx, "remove container "+c.ID, func(ctx context.Context) error {
			return tb.API.ContainerRemove(ctx, c.ID, container.RemoveOptions{Force: true})
		})
		if !cerrdefs.IsConflict(err) { // a conflict means that it is already being removed
			failed = errors.Join(failed, daemon.IgnoreNotFound(err))
		}
	}
	return failed
}
