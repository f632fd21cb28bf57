package engine

import "context"

// Leases lets a node enforce the leases of projects that fail over automatically.
type Leases interface {
	// EnsureWatchdog ensures that this version's watchdog container runs with the shared directory dir, and that check succeeds
	// for its name. An older version's watchdog is removed only after that.
	EnsureWatchdog(ctx context.Context, dir string, check func(ctx context.Context, dir, name string) error) error
	// RemoveWatchdog removes the watchdog container.
	RemoveWatchdog(ctx context.Context) error
	// VolumeUsers lists the project's application and one-off containers that mount a volume, in any state. The project ""
	// selects all projects.
	VolumeUsers(ctx context.Context, project string) ([]VolumeUser, error)
	// SetAutoRestart disables a container's restart policy, or restores that of a long-running one. A missing container is not an
	// error.
	SetAutoRestart(ctx context.Context, container string, enabled bool) error
	// KillContainer kills a container at once, and keeps the engine from restarting it. A missing or stopped container is not an
	// error.
	KillContainer(ctx context.Context, container string) error
}

// VolumeUser is a container that mounts a volume.
type VolumeUser struct{ ID, Project, Deployment string }

// LeaseGate decides whether containers that mount volumes may start.
type LeaseGate interface {
	// Active reports whether any container may need a lease.
	Active() bool
	// Admit puts a container under its project's lease, if the project has one. It returns errs.Unavailable if the lease is not
	// valid.
	Admit(ctx context.Context, c VolumeUser) error
}
