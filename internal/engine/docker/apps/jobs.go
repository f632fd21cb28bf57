package apps

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/containers"
	"kontiki/internal/engine/docker/daemon"
)

const labelRun = "kontiki.job-run" // ID of the run

// CreateJob implements engine.Jobs.
func (rn *Runner) CreateJob(ctx context.Context, d *fsm.Deployment, run string, index uint64, command []string, env map[string]string) (string, error) {
	all, err := rn.JobContainers(ctx)
	if err != nil {
		return "", err
	}
	for _, c := range all {
		if c.Run != run {
			continue
		}
		switch have, err := rn.inspectJob(ctx, c.ID); {
		case err != nil:
			return "", err
		case have.Config.Labels[daemon.LabelDeployment] == d.ID && rn.mountsCurrentVolumes(have, d) || have.State.Status != container.StateCreated:
			return c.ID, nil
		}
		// The project was redeployed or restored before the run started, so replace the container.
		if err := rn.RemoveJob(ctx, c.ID); err != nil {
			return "", err
		}
	}
	// Create the job's volumes, because there may be no service that has created them.
	if d.IsJob() {
		for _, v := range d.Spec.Container.Volumes {
			if _, err := rn.volumes.EnsureVolume(ctx, d, v.Name); err != nil {
				return "", err
			}
		}
	}
	id, err := rn.CreateOneOff(ctx, d, env, daemon.RoleJob, run, func(b *daemon.Blueprint) {
		b.Config.Labels[labelRun], b.Config.Labels[daemon.LabelIndex] = run, strconv.FormatUint(index, 10)
		if len(command) > 0 {
			b.Config.Cmd = command
		}
	})
	return id, containers.Refused(daemon.App(d.Project, d.ID), err)
}

// mountsCurrentVolumes reports whether a container has the Docker volumes that hold the data of d now.
func (rn *Runner) mountsCurrentVolumes(c container.InspectResponse, d *fsm.Deployment) bool {
	return !slices.ContainsFunc(d.Spec.Container.Volumes, func(v fsm.Volume) bool {
		return !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == rn.volumes.VolumeName(d.Project, v.Name) })
	})
}

// inspectJob inspects a job container of this node. It returns errs.NotFound if there is none with that ID.
func (rn *Runner) inspectJob(ctx context.Context, id string) (container.InspectResponse, error) {
	c, err := rn.InspectContainer(ctx, id)
	if cerrdefs.IsNotFound(err) || err == nil && !rn.Owns(c.Config.Labels, c.Image, daemon.Part{Role: daemon.RoleJob}) {
		return c, errs.New(errs.NotFound, "the job's container no longer exists")
	}
	return c, err
}

// StartJob implements engine.Jobs.
func (rn *Runner) StartJob(ctx context.Context, id string) error {
	c, err := rn.inspectJob(ctx, id)
	if err != nil || c.State.Status != container.StateCreated || c.State.Error != "" {
		return err
	}
	if orphaned, err := rn.containers.StopIfOrphaned(ctx, c); orphaned || err != nil {
		return err // the command may have begun, so the run fails instead of repeating it
	}
	failed := rn.StartOneOff(ctx, c.Config.Labels[daemon.LabelProject], c.Config.Labels[daemon.LabelDeployment], daemon.MountsVolume(c.Mounts), func() error { return rn.StartContainer(ctx, id) })
	if failed != nil {
		if c, err := rn.inspectJob(ctx, id); err == nil && c.State.Error != "" {
			return nil
		}
	}
	return failed
}

// WaitJob implements engine.Jobs.
func (rn *Runner) WaitJob(ctx context.Context, id string, timeout time.Duration) (string, error) {
	c, err := rn.inspectJob(ctx, id)
	timedOut := fmt.Sprintf("timed out after %s", timeout)
	switch {
	case err != nil:
		return "", err
	case c.State.Status == container.StateCreated && c.State.Error != "":
		return "the container cannot be started: " + c.State.Error, nil
	case c.State.Status == container.StateCreated:
		return "the container was never started", nil
	case daemon.Ended(c.State) && timeout > 0 && runTime(c.State) >= timeout: // it may have exited with 0 when it was stopped
		return timedOut, nil
	case daemon.Ended(c.State):
		return rn.containers.Failure(ctx, c)
	}
	var expired <-chan time.Time
	if started, err := time.Parse(time.RFC3339Nano, c.State.StartedAt); err == nil && timeout > 0 {
		expired = time.After(timeout - time.Since(started))
	}
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	exited, failed := rn.API.ContainerWait(wait, id, container.WaitConditionNotRunning)
	select {
	case <-exited:
		return rn.WaitJob(ctx, id, timeout)
	case err := <-failed:
		return "", daemon.WrapError("wait for container "+id, err)
	case <-expired:
		return timedOut, daemon.CallWithin(ctx, rn.Limits.Call+rn.containers.StopTimeout(c), "stop container "+id, func(ctx context.Context) error {
			return rn.API.ContainerStop(ctx, id, container.StopOptions{})
		})
	}
}

// runTime returns how long an exited container ran, or 0 if the engine does not report it.
func runTime(s *container.State) time.Duration {
	started, startErr := time.Parse(time.RFC3339Nano, s.StartedAt)
	finished, finishErr := time.Parse(time.RFC3339Nano, s.FinishedAt)
	if startErr != nil || finishErr != nil {
		return 0
	}
	return finished.Sub(started)
}

// JobContainers implements engine.Jobs.
func (rn *Runner) JobContainers(ctx context.Context) (out []engine.JobContainer, err error) {
	listed, err := rn.ContainersOf(ctx, daemon.Part{Role: daemon.RoleJob})
	for _, c := range listed {
		index, _ := strconv.ParseUint(c.Labels[daemon.LabelIndex], 10, 64) // cannot fail: CreateJob wrote the label
		out = append(out, engine.JobContainer{ID: c.ID, Run: c.Labels[labelRun], Index: index})
	}
	return out, err
}

// RemoveJob implements engine.Jobs.
func (rn *Runner) RemoveJob(ctx context.Context, id string) error {
	c, err := rn.inspectJob(ctx, id)
	if errs.CodeOf(err) == errs.NotFound {
		return nil
	}
	if err != nil {
		return err
	}
	labels := c.Config.Labels
	return rn.RemoveOneOff(ctx, daemon.Part{Role: daemon.RoleJob, Project: labels[daemon.LabelProject], Deployment: labels[labelRun]}, labels[daemon.LabelDeployment], id, rn.containers.StopTimeout(c))
}
