package apps

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/daemon"
)

// A one-off container runs beside a deployment's container, with the same image, variables, volumes and network access.
// Unlike a task, it has its own role, name and address, so it receives no traffic and the agent ignores it.

// CreateOneOff creates a one-off container of the deployment without starting it, and returns the container's ID. id is
// an ID from fsm.NewID. configure adjusts the blueprint, which has no port, health check or restart policy. The caller
// calls RemoveOneOff, even after an error.
func (rn *Runner) CreateOneOff(ctx context.Context, d *fsm.Deployment, env map[string]string, role, id string, configure func(*daemon.Blueprint)) (string, error) {
	ctx, created := context.WithCancel(ctx)
	defer created()
	img, err := rn.images.ImageOf(ctx, d)
	if err != nil {
		return "", err
	}
	b, err := rn.wantApp(d, env, img)
	if err != nil {
		return "", err
	}
	b.Part.Role, b.Config.Labels[daemon.LabelRole] = role, role
	b.Name = strings.ToLower("kontiki-" + d.Project + "-" + role + "-" + daemon.Suffix(id, 10) + "-" + rn.Config.NodeID + "-" + rn.ClusterMark())
	runOnce(b)
	configure(&b)
	if d.Spec.Network.Private {
		at, err := rn.Config.AttachOneOff(ctx, d.ID, id)
		if err != nil {
			return "", fmt.Errorf("failed to attach to the project network: %w", err)
		}
		rn.networks.UseAttachment(&b, d, at)
	}
	unlock, err := rn.Lock(ctx, daemon.App(d.Project, d.ID)) // hold the lock, so that RemoveFiles cannot remove the files before the container exists
	if err != nil {
		return "", err
	}
	defer unlock()
	if err := rn.volumes.RequireVolumes(ctx, d); err != nil {
		return "", err
	}
	if err := rn.volumes.EnsureMounts(ctx, d, b); err != nil {
		return "", err
	}
	if err := rn.volumes.EnsureFiles(ctx, d, env, b, false); err != nil {
		return "", err
	}
	return rn.containers.CreateContainer(ctx, b, nil)
}

// StartOneOff calls start, which starts a one-off container. If the container mounts volumes, StartOneOff first waits
// until they are no longer being copied.
func (rn *Runner) StartOneOff(ctx context.Context, project, deployment string, volumes bool, start func() error) error {
	if volumes {
		release, err := rn.volumes.LockVolumes(ctx, project)
		if err != nil {
			return err
		}
		defer release()
		if rn.Config.CheckVolumes != nil { // a restore may have begun, or the volumes may have moved, since the container was created
			if err := rn.Config.CheckVolumes(deployment); err != nil {
				return err
			}
		}
	}
	return start()
}

// RemoveOneOff removes a one-off container of the deployment, unless id is "", and its mounted files.
func (rn *Runner) RemoveOneOff(ctx context.Context, p daemon.Part, deployment, id string, grace time.Duration) error {
	if id != "" {
		if err := rn.containers.RemoveContainer(ctx, p, id, grace); err != nil {
			return err
		}
	}
	app := daemon.App(p.Project, deployment)
	unlock, err := rn.Lock(ctx, app)
	if err != nil {
		return err
	}
	defer unlock()
	return rn.volumes.RemoveFiles(ctx, app)
}

// runOnce turns the blueprint of an application into one for a command that runs to completion: it has no port, health check
// or restart policy.
func runOnce(b daemon.Blueprint) {
	b.Config.ExposedPorts, b.Host.PortBindings, b.Config.Healthcheck = nil, nil, &container.HealthConfig{Test: []string{"NONE"}}
	b.Host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyDisabled}
	delete(b.Config.Labels, daemon.LabelHostPort)
}
