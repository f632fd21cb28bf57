package engine

import (
	"context"

	"kontiki/fsm"
	"kontiki/internal/database/supervisor"
)

// Postgres runs the containers of supervised PostgreSQL services. EnsureContainer creates them, and CheckContainer asks their
// supervisor.
type Postgres interface {
	// FindSupervisor returns the supervisor in the workload's container, or errs.Unavailable if that is not running. It is cheap
	// enough to call for each request.
	FindSupervisor(ctx context.Context, d *fsm.Deployment) (Supervisor, error)
	// CheckPostgresImage returns errs.Invalid if the workload's image cannot be supervised, or cannot replicate the data of
	// live, which may be nil. The workload's image must be present.
	CheckPostgresImage(ctx context.Context, d, live *fsm.Deployment, env map[string]string) error
	// CheckDataDirectory returns errs.Conflict if the workload's PGDATA would make it start without the database of live, whose
	// variables are liveEnv. The workload's image must be present.
	CheckDataDirectory(ctx context.Context, d, live *fsm.Deployment, env, liveEnv map[string]string) error
	// ReleasePostgres removes what a supervisor has left in and beside the volumes of a workload that has none, also in data that
	// was copied from a member. No server may be running on them.
	ReleasePostgres(ctx context.Context, d *fsm.Deployment, env map[string]string) error
}

// Supervisor is the supervisor of one container.
type Supervisor struct {
	*supervisor.Client
	Generation uint64 // of the data volume that the container mounts
}
