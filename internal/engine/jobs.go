package engine

import (
	"context"
	"time"

	"kontiki/fsm"
)

// Jobs runs the containers of job runs. They are one-off containers: they have a deployment's image, variables, volumes and
// network access, and receive no traffic.
type Jobs interface {
	// CreateJob creates the container of a run without starting it, and returns its ID. If command is empty, the
	// deployment's command is used. index is a log index at which the run is assigned to this node; JobContainers
	// returns it. The image must be present.
	CreateJob(ctx context.Context, d *fsm.Deployment, run string, index uint64, command []string, env map[string]string) (string, error)
	// StartJob starts a container unless it has been started before. It returns errs.NotFound for a missing container. A
	// container that cannot be started is not an error: WaitJob returns the reason.
	StartJob(ctx context.Context, container string) error
	// WaitJob waits for a container to exit, and returns why it failed, or "" if it succeeded. Unless timeout is 0, it stops
	// the container once it has run that long, which is a failure whatever its exit code. It returns errs.NotFound for a
	// missing container. The container keeps running if ctx is canceled.
	WaitJob(ctx context.Context, container string, timeout time.Duration) (failure string, err error)
	// JobContainers lists this node's job containers, in any state.
	JobContainers(ctx context.Context) ([]JobContainer, error)
	// RemoveJob stops a container, saves its output under the run's ID, and removes it. A missing container is not an error.
	RemoveJob(ctx context.Context, container string) error
}

// JobContainer is the container of a run.
type JobContainer struct {
	ID, Run string
	Index   uint64 // log index that was passed to Jobs.CreateJob
}
