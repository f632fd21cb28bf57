package daemon

import (
	"cmp"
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
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// ListContainers lists the containers that match opts, whoever owns them. what describes them in an error.
func (cli *Client) ListContainers(ctx context.Context, what string, opts container.ListOptions) ([]container.Summary, error) {
	return Query(ctx, cli, "list "+what, func(ctx context.Context) ([]container.Summary, error) { return cli.API.ContainerList(ctx, opts) })
}

// ContainersOf returns this node's containers of the part, in any state.
func (cli *Client) ContainersOf(ctx context.Context, p Part) ([]container.Summary, error) {
	listed, err := cli.ListContainers(ctx, "containers for "+p.String(), container.ListOptions{All: true, Filters: Labelled(cli.Labels(p))})
	return slices.DeleteFunc(listed, func(c container.Summary) bool { return !cli.Owns(c.Labels, c.ImageID, p) }), err
}

// ProjectContainers lists this node's application containers and one-off containers.
func (cli *Client) ProjectContainers(ctx context.Context) ([]container.Summary, error) {
	all, err := cli.ListContainers(ctx, "the containers of all projects", container.ListOptions{All: true, Filters: Labelled(cli.NodeLabels())})
	return slices.DeleteFunc(all, func(c container.Summary) bool {
		role := c.Labels[LabelRole]
		return !IsWorkload(role) || !cli.Owns(c.Labels, c.ImageID, Part{Role: role})
	}), err
}

// FindContainers inspects this node's containers of the part, in any state.
func (cli *Client) FindContainers(ctx context.Context, p Part) ([]container.InspectResponse, error) {
	listed, err := cli.ContainersOf(ctx, p)
	if err != nil {
		return nil, err
	}
	var found []container.InspectResponse
	for _, l := range listed {
		c, err := cli.InspectContainer(ctx, l.ID)
		switch {
		case cerrdefs.IsNotFound(err):
			continue
		case err != nil:
			return nil, err
		case cli.Owns(c.Config.Labels, c.Image, p):
			found = append(found, c)
		}
	}
	return found, nil
}

// InspectContainer inspects a container by ID or name.
func (cli *Client) InspectContainer(ctx context.Context, id string) (c container.InspectResponse, err error) {
	err = cli.Call(ctx, "inspect container "+id, func(ctx context.Context) (err error) {
		c, err = cli.API.ContainerInspect(ctx, id)
		if err == nil && (c.ContainerJSONBase == nil || c.State == nil || c.Config == nil || c.NetworkSettings == nil) {
			err = errors.New("incomplete response from the Docker engine")
		}
		return err
	})
	if err == nil {
		correctHealth(c, time.Now(), func(project string, since time.Time) bool {
			return cli.Config.PausedSince != nil && cli.Config.PausedSince(ctx, project, since)
		})
	}
	return c, err
}

// defaultHealthRetries is the engine's number of retries for a health check that sets none.
const defaultHealthRetries = 3

// correctHealth replaces a health status that is the result of a pause with the status that the container's checks have earned.
//
// The engine marks a container unhealthy when it is paused, and leaves it so until a check passes, which is at least one interval
// after it has resumed. In the meantime it also counts the failures in the start period.
//
// Checks also fail while a service that the container depends on is paused, on any node. If the last one overlapped such a pause, as
// pausedSince reports, the status becomes starting, so that checkOwn runs the check again.
func correctHealth(c container.InspectResponse, now time.Time, pausedSince func(project string, since time.Time) bool) {
	h, check := c.State.Health, c.Config.Healthcheck
	if h == nil || check == nil || h.Status != container.Unhealthy || !c.State.Running || c.State.Restarting {
		return
	}
	started, _ := time.Parse(time.RFC3339Nano, c.State.StartedAt) // a running container has a start time
	passed := slices.ContainsFunc(h.Log, func(r *container.HealthcheckResult) bool { return r.ExitCode == 0 && r.Start.After(started) })
	switch failed := h.FailingStreak >= cmp.Or(check.Retries, defaultHealthRetries); {
	case !failed && passed:
		h.Status = container.Healthy
	case !failed, !passed && now.Sub(started) < check.StartPeriod, len(h.Log) > 0 && pausedSince(c.Config.Labels[LabelProject], h.Log[len(h.Log)-1].Start):
		h.Status = container.Starting
	}
}

// InspectExec returns the state of a command in a container.
func (cli *Client) InspectExec(ctx context.Context, id string) (container.ExecInspect, error) {
	return Query(ctx, cli, "inspect command "+id, func(ctx context.Context) (container.ExecInspect, error) { return cli.API.ContainerExecInspect(ctx, id) })
}

// StartContainer starts a container, unless it needs a lease that the node does not have, or the engine is shutting down.
// Such an engine would not stop the container again, or would leave it half started.
func (cli *Client) StartContainer(ctx context.Context, id string) error {
	if err := cli.CheckListening(ctx); err != nil {
		return err
	}
	if err := cli.admit(ctx, id); err != nil {
		return err
	}
	if err := fault.Point("docker.start.before"); err != nil {
		return err
	}
	err := cli.Call(ctx, "start container "+id, func(ctx context.Context) error {
		for attempt := 1; ; attempt++ {
			if err := cli.API.ContainerStart(ctx, id, container.StartOptions{}); !choseUsedPort(err) || attempt == maxPortAttempts {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	return fault.Point("docker.start.after")
}

// maxPortAttempts limits the starts of a container for which the engine keeps choosing ports that are in use.
const maxPortAttempts = 10

// choseUsedPort reports whether the engine has given up its search for a free port, because other processes use the few that it
// tried. The next start continues with the following ports. The errors of older engines do not say who chose the port.
func choseUsedPort(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), "address already in use") &&
		(strings.Contains(err.Error(), "host port for 127.0.0.1::") || strings.Contains(err.Error(), "listen tcp4 127.0.0.1:"))
}

// admit returns an error if the container needs a lease to start, and the node has no valid one.
func (cli *Client) admit(ctx context.Context, id string) error {
	if cli.Config.Leases == nil || !cli.Config.Leases.Active() {
		return nil
	}
	c, err := cli.InspectContainer(ctx, id)
	if err != nil {
		return err
	}
	labels := c.Config.Labels
	if !IsWorkload(labels[LabelRole]) || !MountsVolume(c.Mounts) {
		return nil
	}
	return cli.Config.Leases.Admit(ctx, engine.VolumeUser{ID: c.ID, Project: labels[LabelProject], Deployment: labels[LabelDeployment]})
}

// WaitRemoved waits until the container no longer exists.
func (cli *Client) WaitRemoved(ctx context.Context, id string, conflict error) error {
	ctx, cancel := context.WithTimeout(ctx, cli.Limits.Call)
	defer cancel()
	for {
		if _, err := cli.InspectContainer(ctx, id); err != nil {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return errs.New(errs.DockerTimeout, "container %s was not removed in time: %w", id, fmt.Errorf("%w: %w", conflict, ctx.Err()))
		}
	}
}

// Up reports whether the engine knows of a process of the container, which may be paused.
func Up(s *container.State) bool { return s.Running && !s.Restarting }

// Ended reports whether a container has stopped and will not be restarted by the engine.
func Ended(s *container.State) bool {
	return !s.Running && !s.Restarting && s.Status != container.StateCreated
}

// MountsVolume reports whether one of a container's mounts is a volume.
func MountsVolume(mounts []container.MountPoint) bool {
	return slices.ContainsFunc(mounts, func(m container.MountPoint) bool { return m.Type == mount.TypeVolume })
}

// CheckMounted returns an error if one of Kontiki's volumes was removed before a container that has just been created could refer to
// it. The engine has then put an empty volume without labels in its place.
func (cli *Client) CheckMounted(ctx context.Context, mounts []mount.Mount) error {
	for _, m := range mounts {
		if m.Type != mount.TypeVolume || !strings.HasPrefix(m.Source, "kontiki") || m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil {
			continue
		}
		v, err := Query(ctx, cli, "inspect volume "+m.Source, func(ctx context.Context) (volume.Volume, error) { return cli.API.VolumeInspect(ctx, m.Source) })
		if err != nil {
			return err
		}
		if v.Labels[LabelCluster] == "" {
			return errs.New(errs.Conflict, "Docker volume %s was removed on node %s just before its use, and Docker has replaced it with an empty one", m.Source, cli.Config.NodeID).
				WithHint("do not prune Docker's volumes on a node. Remove the empty volume: docker volume rm %s", m.Source)
		}
	}
	return nil
}

// NameOf returns a container's name.
func NameOf(c container.Summary) string {
	if len(c.Names) == 0 {
		return ""
	}
	return strings.TrimPrefix(c.Names[0], "/")
}

// Published returns the URL of a running container, or "" if it publishes no port or is disconnected from its network.
func Published(c container.InspectResponse) string {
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
	return HostEndpoint(c.Config.Labels, string(c.HostConfig.NetworkMode))
}

// HostEndpoint returns the URL of a container on the host's network, or "" for any other container.
func HostEndpoint(labels map[string]string, networkMode string) string {
	if port, err := strconv.Atoi(labels[LabelHostPort]); err == nil && networkMode == "host" { // check the mode too, because an image can set any label
		return "http://127.0.0.1:" + strconv.Itoa(port)
	}
	return ""
}
