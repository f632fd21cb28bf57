package engine

import (
	"context"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Containers runs applications on this node. Without an engine, every method returns errs.NoEngine.
type Containers interface {
	VolumeData
	// EnsureContainer ensures that the deployment's container exists, matches its spec and is running. The image must
	// be present.
	EnsureContainer(ctx context.Context, d *fsm.Deployment, env map[string]string) (fsm.Instance, error)
	// StartTask starts the deployment's nth task (see fsm.State.TaskCount) in place of its container, unless that task has
	// already been started.
	StartTask(ctx context.Context, d *fsm.Deployment, n int, env map[string]string) error
	// WaitTask waits for the deployment's task to exit, and calls output for each line that it has written. If the exit
	// code is not 0, it returns an error that has an Ended method. If no task has been started, it returns
	// errs.NotFound. The task keeps running if ctx is canceled.
	WaitTask(ctx context.Context, project, deployment string, output func(line string)) error
	// AdoptImageVolumes turns the container's anonymous volumes into project volumes, for the image volumes listed in the spec.
	AdoptImageVolumes(ctx context.Context, d *fsm.Deployment) error
	// CheckContainer checks once that the container is running and, depending on the spec, runs the image's health
	// check, a command or a TCP check. http is true if the spec requires an HTTP check, which the caller must run.
	//
	// A failed check is errs.Unhealthy. An error in its chain has an Ended method that returns true if the container has
	// exited, or a Young method if it has not run long enough to count as healthy. If the container was stopped by an engine
	// shutdown, the error is an engine error with an Interrupted method. A Pending method means that the container may just
	// be slow to start. A Refused method means that its PostgreSQL supervisor will never be ready.
	// A container that has finished passes the check; see fsm.Compose.MayFinish.
	CheckContainer(ctx context.Context, d *fsm.Deployment) (http bool, err error)
	// StopContainer waits up to grace for the container's requests to finish, then stops and removes it. A missing
	// container is not an error. grace may be OwnGrace.
	StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error
	// HaltContainer stops the container within grace and keeps it, so that EnsureContainer starts it again with its files.
	HaltContainer(ctx context.Context, project, deployment string, grace time.Duration) error
	// UnusedFilesCopies lists the project's copies of source files that no container mounts. A copy with writable folders
	// outlives its container, so that the next container of the same fsm.Deployment.FilesOwner can mount it.
	UnusedFilesCopies(ctx context.Context, project string) ([]FilesCopy, error)
	// SaveFolder copies the nth mounted folder or file of c to a project volume, if a container may have changed it. exists is
	// false if c has no such entry, or was never complete.
	SaveFolder(ctx context.Context, c FilesCopy, n int, to fsm.SavedFolder) (saved, exists bool, err error)
	// RemoveFilesCopy removes a copy of source files, with everything that was written to it.
	RemoveFilesCopy(ctx context.Context, c FilesCopy) error
	// RemoveImages removes a deployment's unused images: its build results and the deployment's image itself. It calls
	// keep with all names of that image, and keeps the image if keep returns true. If d has no ID, RemoveImages applies
	// to all deployments of d's project. A missing image is not an error.
	RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error
	// RemoveVolumes removes the project's volumes on this node for which keep returns false, including their data and
	// any of the project's containers that use them. A missing volume is not an error.
	RemoveVolumes(ctx context.Context, project string, keep func(v Volume) bool) error
	// Containers returns the state of this node's application containers, for the given projects or, if none are given,
	// for all projects. An error means that the state of the containers is unknown.
	Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error)
	// ExpectedContainer returns the expected state of the deployment's container. It returns errs.ImageMissing if the
	// image is absent.
	ExpectedContainer(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error)
	// ListOwned lists all objects in the engine that this node owns, whether needed or not. An image is listed once for
	// each project that has tagged it, and may be omitted if the images cannot be searched.
	ListOwned(ctx context.Context) ([]inventory.Zombie, error)
	// RemoveZombie removes an orphaned container or build leftover listed by ListOwned. It returns errs.Conflict if
	// this node no longer owns the object. A missing object is not an error.
	RemoveZombie(ctx context.Context, s inventory.Zombie, grace time.Duration) error
}

// Volume is a volume of a project on this node.
type Volume struct {
	Project    string
	Deployment string // ID of the deployment that the volume was created for
	Index      uint64 // log index at which that deployment was created
	Name       string // volume name in the spec
	Generation uint64 // see fsm.VolumeGeneration
}

// StageOwner, followed by the ID of a Stage, is the Deployment of a volume that a restore, move or failover has created.
const StageOwner = "stage-"

// Creator returns the ID of the deployment or operation that has created the volume, or "".
func (v Volume) Creator() string { return strings.TrimPrefix(v.Deployment, StageOwner) }

// FilesCopy is a container's copy of the files that it mounts from the source.
type FilesCopy struct {
	ID      string
	Project string
	Owner   string                  // see fsm.Deployment.FilesOwner
	Index   uint64                  // log index at which the deployment was created
	Folders map[int]fsm.SavedFolder // see fsm.Deployment.SavedFolders; nil, with Index 0, if an earlier version created the copy
}

// Output reads the output of applications.
type Output interface {
	// Tail returns the last output lines of a deployment's container on this node, oldest first, or no lines if there
	// is no container.
	Tail(ctx context.Context, project, deployment string, lines int) ([]string, error)
}

// SiteServers runs the servers of static sites on this node.
type SiteServers interface {
	// EnsureServer ensures that the project's server is running and returns its local address, for display. It reports
	// the progress of slow operations.
	EnsureServer(ctx context.Context, project string, health fsm.Health, progress ProgressFunc) (endpoint string, err error)
	// RemoveServer removes the project's server. A missing server is not an error.
	RemoveServer(ctx context.Context, project string) error
	// Servers returns the state of the given projects' site servers, or of all site servers if no project is given.
	// direct is true if the node serves sites directly and therefore has no server containers. An error means that the
	// state of the servers is unknown.
	Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, direct bool, err error)
	// ExpectedServer returns the expected state of the project's server.
	ExpectedServer(project string, health fsm.Health) (inventory.ContainerOrder, error)
}

// OwnGrace stands for the grace period that a container was created with.
const OwnGrace time.Duration = -1
