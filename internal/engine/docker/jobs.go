package docker

import (
	"context"
	"fmt"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

const labelRun = "kontiki.job-run" // ID of the run

// CreateJob implements engine.Jobs.
func (e *Engine) CreateJob(ctx context.Context, d *fsm.Deployment, run string, index uint64, command []string, env map[string]string) (string, error) {
	all, err := e.JobContainers(ctx)
	if err != nil {
		return "", err
	}
	for _, c := range all {
		if c.Run != run {
			continue
		}
		switch have, err := e.inspectJob(ctx, c.ID); {
		case err != nil:
			return "", err
		case have.Config.Labels[labelDeployment] == d.ID || have.State.Status != container.StateCreated:
			return c.ID, nil
		}
		// The project was redeployed before the run started, so replace the container of the old deployment.
		if err := e.RemoveJob(ctx, c.ID); err != nil {
			return "", err
		}
	}
	// Create the job's volumes, because there may be no service that has created them.
	if d.IsJob() {
		for _, v := range d.Spec.Container.Volumes {
			if _, err := e.createVolume(ctx, d, v.Name, ""); err != nil {
				return "", err
			}
		}
	}
	id, err := e.createOneOff(ctx, d, env, roleJob, run, func(b *blueprint) {
		b.config.Labels[labelRun], b.config.Labels[labelIndex] = run, strconv.FormatUint(index, 10)
		if len(command) > 0 {
			b.config.Cmd = command
		}
	})
	return id, refused(application(d.Project, d.ID), err)
}

// inspectJob inspects a job container of this node. It returns errs.NotFound if there is none with that ID.
func (e *Engine) inspectJob(ctx context.Context, id string) (container.InspectResponse, error) {
	c, err := e.inspect(ctx, id)
	if cerrdefs.IsNotFound(err) || err == nil && !e.owned(c.Config.Labels, c.Image, part{role: roleJob}) {
		return c, errs.New(errs.NotFound, "the job's container no longer exists")
	}
	return c, err
}

// StartJob implements engine.Jobs.
func (e *Engine) StartJob(ctx context.Context, id string) error {
	c, err := e.inspectJob(ctx, id)
	if err != nil || c.State.Status != container.StateCreated || c.State.Error != "" {
		return err
	}
	failed := e.startOneOff(ctx, c.Config.Labels[labelProject], c.Config.Labels[labelDeployment], mountsVolume(c.Mounts), func() error { return e.start(ctx, id) })
	if failed != nil {
		if c, err := e.inspectJob(ctx, id); err == nil && c.State.Error != "" {
			return nil
		}
	}
	return failed
}

// WaitJob implements engine.Jobs.
func (e *Engine) WaitJob(ctx context.Context, id string, timeout time.Duration) (string, error) {
	c, err := e.inspectJob(ctx, id)
	switch {
	case err != nil:
		return "", err
	case c.State.Status == container.StateCreated && c.State.Error != "":
		return "the container cannot be started: " + c.State.Error, nil
	case c.State.Status == container.StateCreated:
		return "the container was never started", nil
	case ended(c.State) && c.State.ExitCode == 0:
		return "", nil
	case ended(c.State):
		return describeExit(strconv.Itoa(c.State.ExitCode), c.State.OOMKilled), nil
	}
	var expired <-chan time.Time
	if started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt); err == nil && timeout > 0 {
		expired = time.After(timeout - time.Since(started))
	}
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	exited, failed := e.api.ContainerWait(wait, id, container.WaitConditionNotRunning)
	select {
	case <-exited:
		return e.WaitJob(ctx, id, timeout)
	case err := <-failed:
		return "", engineFailed("wait for container "+id, err)
	case <-expired:
		return fmt.Sprintf("timed out after %s", timeout), callWithin(ctx, e.limits.call+e.stopTimeout(c), "stop container "+id, func(ctx context.Context) error {
			return e.api.ContainerStop(ctx, id, container.StopOptions{})
		})
	}
}

// stopTimeout returns the grace period that a container was created with.
func (e *Engine) stopTimeout(c container.InspectResponse) time.Duration {
	if c.Config.StopTimeout == nil {
		return e.limits.grace
	}
	return time.Duration(*c.Config.StopTimeout) * time.Second
}

// JobContainers implements engine.Jobs.
func (e *Engine) JobContainers(ctx context.Context) (out []engine.JobContainer, err error) {
	listed, err := e.list(ctx, part{role: roleJob})
	for _, c := range listed {
		index, _ := strconv.ParseUint(c.Labels[labelIndex], 10, 64) // cannot fail: CreateJob wrote the label
		out = append(out, engine.JobContainer{ID: c.ID, Run: c.Labels[labelRun], Index: index})
	}
	return out, err
}

// RemoveJob implements engine.Jobs.
func (e *Engine) RemoveJob(ctx context.Context, id string) error {
	c, err := e.inspectJob(ctx, id)
	if errs.CodeOf(err) == errs.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	labels := c.Config.Labels
	return e.removeOneOff(ctx, part{role: roleJob, project: labels[labelProject], deployment: labels[labelRun]}, labels[labelDeployment], id, e.stopTimeout(c))
}
