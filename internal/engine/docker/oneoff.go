package docker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
)

// A one-off container runs beside a deployment's container, with the same image, variables, volumes and network access.
// Unlike a task, it has its own role, name and address, so it receives no traffic and the agent ignores it.

// createOneOff creates a one-off container of the deployment without starting it, and returns the container's ID. id is
// an ID from fsm.NewID. configure adjusts the blueprint, which has no port, health check or restart policy. The caller
// calls removeOneOff, even after an error.
func (e *Engine) createOneOff(ctx context.Context, d *fsm.Deployment, env map[string]string, role, id string, configure func(*blueprint)) (string, error) {
	ctx, created := context.WithCancel(ctx)
	defer created()
	img, err := e.imageOf(ctx, d)
	if err != nil {
		return "", err
	}
	b, err := e.wantApp(d, env, img)
	if err != nil {
		return "", err
	}
	b.part.role, b.config.Labels[labelRole] = role, role
	b.name = strings.ToLower("kontiki-" + d.Project + "-" + role + "-" + tail(id, 10) + "-" + e.cfg.NodeID + "-" + e.clusterMark())
	runOnce(b)
	configure(&b)
	if d.Spec.Network.Private {
		at, err := e.cfg.AttachOneOff(ctx, d.ID, id)
		if err != nil {
			return "", fmt.Errorf("failed to attach to the project network: %w", err)
		}
		e.useAttachment(&b, d, at)
	}
	unlock, err := e.lock(ctx, application(d.Project, d.ID)) // hold the lock, so that removeFiles cannot remove the files before the container exists
	if err != nil {
		return "", err
	}
	defer unlock()
	if err := e.requireVolumes(ctx, d); err != nil {
		return "", err
	}
	if err := e.ensureMounts(ctx, d, b); err != nil {
		return "", err
	}
	if err := e.ensureFiles(ctx, d, env, b, false); err != nil {
		return "", err
	}
	return e.createContainer(ctx, b, nil)
}

// lockVolumes acquires the lock that keeps a one-off container from starting while the project's volumes are copied. A
// copy pauses only the containers that are already running, so a new one could write to the volumes during the copy.
func (e *Engine) lockVolumes(ctx context.Context, project string) (unlock func(), err error) {
	return e.lock(ctx, part{role: roleCopy, project: project})
}

// startOneOff calls start, which starts a one-off container. If the container mounts volumes, startOneOff first waits
// until they are no longer being copied.
func (e *Engine) startOneOff(ctx context.Context, project, deployment string, volumes bool, start func() error) error {
	if volumes {
		release, err := e.lockVolumes(ctx, project)
		if err != nil {
			return err
		}
		defer release()
		if e.cfg.CheckVolumes != nil { // a restore may have begun, or the volumes may have moved, since the container was created
			if err := e.cfg.CheckVolumes(deployment); err != nil {
				return err
			}
		}
	}
	return start()
}

// requireVolumes returns an error if one of the deployment's volumes is missing on this node. The engine would otherwise
// create it empty.
func (e *Engine) requireVolumes(ctx context.Context, d *fsm.Deployment) error {
	for _, v := range d.Spec.Container.Volumes {
		found, err := e.findVolume(ctx, d.Project, v.Name)
		if err != nil {
			return err
		}
		if found.ID == "" {
			return errs.New(errs.Conflict, "volume %s is missing on node %s", v.Name, e.cfg.NodeID).WithHint("check the volumes: kontiki volume list %s", d.Project)
		}
	}
	return nil
}

// removeOneOff removes a one-off container of the deployment, unless id is "", and its mounted files.
func (e *Engine) removeOneOff(ctx context.Context, p part, deployment, id string, grace time.Duration) error {
	if id != "" {
		if err := e.remove(ctx, p, id, grace); err != nil {
			return err
		}
	}
	app := application(p.project, deployment)
	unlock, err := e.lock(ctx, app)
	if err != nil {
		return err
	}
	defer unlock()
	return e.removeFiles(ctx, app)
}

// runOnce turns the blueprint of an application into one for a command that runs to completion: it has no port, health check
// or restart policy.
func runOnce(b blueprint) {
	b.config.ExposedPorts, b.host.PortBindings, b.config.Healthcheck = nil, nil, &container.HealthConfig{Test: []string{"NONE"}}
	b.host.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyDisabled}
	delete(b.config.Labels, labelHostPort)
}

// projectContainers lists this node's application containers and one-off containers.
func (e *Engine) projectContainers(ctx context.Context) ([]container.Summary, error) {
	all, err := e.listContainers(ctx, "the containers of all projects", container.ListOptions{All: true, Filters: labelled(e.nodeLabels())})
	return slices.DeleteFunc(all, func(c container.Summary) bool {
		role := c.Labels[labelRole]
		return !isWorkload(role) || !e.owned(c.Labels, c.ImageID, part{role: role})
	}), err
}
