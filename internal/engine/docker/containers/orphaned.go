package containers

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/cgroup"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// An engine that exits while it starts a container leaves a task in containerd. At the next start, Docker 28 kills that task, and can
// mistake its exit for that of the new one. It then reports the container as exited or restarting, and lets it be removed, although
// its processes still write to its volumes. Each further start can repeat the mistake. Such processes are called orphaned here.

const (
	// exitDelay is the time that the engine gets to handle the exit of orphaned processes, before the container is used again.
	exitDelay = time.Second
	maxKills  = 10
)

// hasOrphans reports whether a container has processes although the engine reports that it has none.
func (sv *Supervisor) hasOrphans(ctx context.Context, id string) (bool, error) {
	// An inspection waits for a start that is in progress. The container may also exit just before it, so check twice.
	for range 2 {
		if found, err := cgroup.HasProcesses(id); err != nil || !found {
			return false, err
		}
		if c, err := sv.InspectContainer(ctx, id); daemon.IgnoreNotFound(err) != nil || err == nil && daemon.Up(c.State) {
			return false, err
		}
	}
	return true, nil
}

// StopIfOrphaned stops a container if it has orphaned processes, and reports whether it had.
func (sv *Supervisor) StopIfOrphaned(ctx context.Context, c container.InspectResponse) (bool, error) {
	if daemon.Up(c.State) {
		return false, nil
	}
	if found, err := sv.hasOrphans(ctx, c.ID); !found {
		return false, err
	}
	return true, sv.stop(ctx, c.ID, sv.StopTimeout(c))
}

// ensureStopped calls request, which asks the engine to stop a container, and then kills the container's orphaned processes. Their exit
// can trigger the restart policy, so it repeats both until there are none.
func (sv *Supervisor) ensureStopped(ctx context.Context, id string, request func() error) error {
	for range maxKills {
		result := request()
		if daemon.IgnoreNotFound(result) != nil {
			return result
		}
		if found, err := sv.hasOrphans(ctx, id); !found {
			return cmp.Or(err, result)
		}
		if err := sv.killOrphans(ctx, id); err != nil {
			return err
		}
	}
	return errs.New(errs.DockerError, "Docker reports container %.12s as stopped, but its processes do not exit; reboot node %s", id, sv.Config.NodeID)
}

func (sv *Supervisor) killOrphans(ctx context.Context, id string) error {
	sv.Config.Logger.Warn("killing the processes of a container that Docker reports as stopped", "container", id)
	if err := fault.Point("docker.orphans.before"); err != nil {
		return err
	}
	_, err := cgroup.Kill(id)
	if err != nil { // the node is not root
		err = sv.KillWithHelper(ctx, id)
	}
	if err != nil { // not wrapped, because callers take "not found" for the absence of the container
		return errs.New(errs.DockerError, "failed to kill the processes of container %.12s, which Docker reports as stopped: %v", id, err).
			WithHint("on node %s, run: sudo kontiki volume-data kill %.12s", sv.Config.NodeID, id)
	}
	engine.Killed(ctx)
	return cmp.Or(backoff.For(ctx, exitDelay), fault.Point("docker.orphans.after"))
}

// KillWithHelper kills a container's processes from a helper container, whatever state the engine reports for it.
func (sv *Supervisor) KillWithHelper(ctx context.Context, id string) error {
	if sv.Config.Leave { // there is no image for a helper
		return errors.New("this requires root")
	}
	ctx, cancel := context.WithTimeout(ctx, sv.Limits.Image)
	defer cancel()
	h := toolbox.Helper{Purpose: "kill the processes of container " + id, Args: []string{"volume-data", "kill", id}}
	allowKilling(&h.Host)
	return sv.toolbox.RunHelper(ctx, h, strings.NewReader(""), io.Discard)
}

// allowKilling lets a container find and signal the processes of containers with any user and security profile.
func allowKilling(host *container.HostConfig) {
	host.PidMode, host.CgroupnsMode, host.UsernsMode = "host", container.CgroupnsModeHost, "host"
	host.CapAdd = append(host.CapAdd, "KILL")
	host.SecurityOpt = append(host.SecurityOpt, "label=disable", "apparmor=unconfined")
}
