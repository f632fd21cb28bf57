// Package engine defines what a node needs from a container engine. Package docker implements it. To add another engine,
// implement Engine and open it in node/engine.go.
//
// The package also has what all engines share: image name normalization and Dockerfile validation.
//
// Every engine follows these rules:
//
//   - Each method inspects the current state and applies only the difference, so it can be interrupted at any point and run
//     again. Work that is already done, including the removal of a missing object, is not an error.
//   - The node's objects are recognized by their cluster and node labels, never by name. Nothing else is touched.
//   - A failing, hung or unreachable engine causes an error, never an empty result. Every call has a deadline.
//   - Errors have the codes that the methods document. Engine failures are errs.DockerError or errs.DockerTimeout.
//   - All methods are safe for concurrent use.
package engine

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/network"
	"kontiki/inventory"
)

// Engine runs one node's containers and manages its images. The embedded interfaces are used by the agent, and the
// other methods by the node itself.
type Engine interface {
	SiteServers    // runs the servers of static sites
	Images         // pulls, builds, saves and loads images
	Containers     // runs applications and manages their volumes
	VolumeWriter   // replaces the data of volumes
	StageReader    // runs programs on staged data
	Jobs           // runs the containers of jobs
	network.Engine // runs the containers of the project network
	Leases         // enforces the leases of automatic failover
	Output         // reads the output of applications
	Exec           // gives users access to containers
	Postgres       // supervises PostgreSQL

	// Endpoint returns the local URL of a deployment's container, or of the project's site server if deployment is "".
	// It returns errs.Unavailable if the container is not running. Endpoints are cached until the container changes. To
	// force a new lookup after a failed request, pass the endpoint that failed as stale; such lookups are rate limited.
	Endpoint(ctx context.Context, project, deployment, stale string) (string, error)
	// Dial connects to the container behind an endpoint's host:port, by the shortest route that is certain to reach it.
	// Every error is a *net.OpError with Op "dial".
	Dial(ctx context.Context, project, deployment, addr string) (net.Conn, error)

	// FindImage returns the image with the given name or ID, or errs.ImageMissing.
	FindImage(ctx context.Context, name string) (fsm.ImageRef, error)
	// ReadOutput calls fn for each line that a container has written since the given time. It returns errs.NotFound for a
	// missing container.
	ReadOutput(ctx context.Context, container string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error

	// SweepPulls cleans up the pulls of a killed process, before the agent starts. needed is called with all names of
	// an image and reports whether a deployment needs it.
	SweepPulls(ctx context.Context, needed func(names []string) bool) error
	// CollectGarbage periodically cleans up after interrupted builds and pulls, until ctx is done.
	CollectGarbage(ctx context.Context, needed func(names []string) bool)
	// Watch calls notify for each change, one at a time, until ctx is done.
	Watch(ctx context.Context, notify func(Change))

	// Usage returns the engine's version and the resource usage of the node's running containers, each sampled once.
	Usage(ctx context.Context) (Usage, error)
	// DatabaseFiles returns the paths of the databases, and then of the upload directories, that a container has written outside
	// its mounts. Those of directories end with a slash. It may take seconds.
	DatabaseFiles(ctx context.Context, container string) ([]string, error)
	// Platform returns the engine's platform, such as linux/arm64.
	Platform(ctx context.Context) (string, error)
	// Capacity returns the memory, in bytes, and the CPUs, in thousandths of a core, of the engine's machine.
	Capacity(ctx context.Context) (memory, milliCPU int64, err error)
	// Host returns the engine's address.
	Host() string
	// OwnedResources lists the node's containers and volumes.
	OwnedResources(ctx context.Context) (inventory.Belongings, error)
	// TakeDown stops and removes the given containers if the node owns them, and returns the names of the removed ones.
	TakeDown(ctx context.Context, which []inventory.Belonging) (gone []string, err error)
	// VolumeNames returns the sorted names of the project's volumes on this node, except those of previews.
	VolumeNames(ctx context.Context, project string) ([]string, error)
	// ScanVolumes runs snapshot.Scan on the named volumes of a project, and calls session to communicate with the
	// scanner. Paused containers resume after maxPause even if this process dies. It returns once the scanner is removed,
	// which takes a while, so session should publish its own result.
	ScanVolumes(ctx context.Context, project string, names, pausing []string, maxPause time.Duration, session ScanSession) error
	// PackVolumes writes the named volumes of a project in the format of volume.Pack, while the containers that use them are
	// paused. They resume if the copy stalls. After an error, discard the output.
	PackVolumes(ctx context.Context, project string, names []string, w io.Writer) error
	// AwaitExecs waits for the commands that StartExec has already started in the deployment's container, even in an earlier process.
	AwaitExecs(ctx context.Context, d *fsm.Deployment) error
	// LastOutOfMemory returns when the kernel last killed a process of the deployment's running container, by the engine's clock, or the zero time.
	LastOutOfMemory(ctx context.Context, d *fsm.Deployment) (time.Time, error)
	// VolumesBusy reports whether a running container of a project uses one of its named volumes. It sees every one-off
	// container that has passed Config.CheckVolumes.
	VolumesBusy(ctx context.Context, project string, names []string) (bool, error)
	// CheckForeignWriters returns errs.Conflict if a running or paused container that the node does not manage has a writable
	// mount of one of the named volumes of a project.
	CheckForeignWriters(ctx context.Context, project string, names []string) error
	// InspectProcess describes the deployment's container on this node. The result is the zero value if there is none.
	InspectProcess(ctx context.Context, d *fsm.Deployment) (ContainerProcess, error)
	// PausedSince reports whether a container of the project on this node has been paused for a copy of its volumes at any
	// time since the given one.
	PausedSince(project string, since time.Time) bool
	// SweepCopies removes abandoned helper containers, and resumes the containers that interrupted volume copies have left
	// paused. Copies that are in progress are not affected.
	SweepCopies(ctx context.Context) error
	// FindVolumes looks up a project's volumes and returns one result per name, in order. A volume is reported as
	// absent only if the engine confirms it.
	FindVolumes(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error)
	// Discard removes volumes of the node, including their data.
	Discard(ctx context.Context, volumes []inventory.Belonging) error
	// Close closes the connections to the engine. Containers keep running.
	Close() error
}

// ScanSession communicates with a running snapshot.Scan: in is the scanner's input, and out is its output. pause pauses
// all containers that use the volumes in pausing, calls during, resumes them, and returns how long they were paused. It
// returns an error if one of the containers may have run while during was running.
type ScanSession func(in io.Writer, out io.Reader, pause Pause) error

// Pause is the pause function of a ScanSession.
type Pause = func(during func() error) (time.Duration, error)

// Config configures an Engine. ClusterID, NodeID and DataDir are required.
type Config struct {
	Host      string       // engine address, such as unix:///var/run/docker.sock; "" to use Docker's environment variables
	ClusterID string       // together with NodeID, identifies this node's containers
	NodeID    string       //
	DataDir   string       // a project's server serves <DataDir>/static/<project>
	Binary    string       // a statically linked kontiki; "" for the running one
	Command   []string     // arguments of the site server, which serves /site on port 80; nil for the defaults of kontiki serve
	Check     []string     // arguments of the health check, which exits with 0 if healthy; nil for the defaults of kontiki serve
	Logger    *slog.Logger // slog.Default when nil

	BuildMemory func() int64 // returns the memory limit of a build step in bytes; nil for MinBuildMemory
	BuildCache  int64        // size limit of the build cache in bytes; 0 for 10 GiB

	// SaveOutput receives the last output of an application's container, after it is stopped and before it is removed. It is
	// called again if the removal is retried. It may be nil.
	SaveOutput func(ctx context.Context, last FinalOutput) error
	// Trash receives the data that a removed container has outside its volumes. It may be nil.
	Trash ContainerTrash
	// OnRemove is called with the ID of a container whose data has been saved, right before it is removed. It may be nil.
	OnRemove func(container string)
	// Drain is called before a deployment's running container is stopped. It waits up to limit for the container's
	// requests to finish, and reports whether they finished. It may be nil.
	Drain func(ctx context.Context, deployment string, limit time.Duration) (bool, error)
	// Probe runs an HTTP health check of a deployment's container at a local host:port, before that container replaces
	// another one. Probe may be nil.
	Probe func(ctx context.Context, d *fsm.Deployment, addr string) error
	// PublicURL returns the URL at which users reach a deployment. It may be nil.
	PublicURL func(d *fsm.Deployment) string
	// Attach returns the address of a deployment's container on the project network, once the network is ready for the
	// container. Attach is required for deployments that use that network.
	Attach func(ctx context.Context, deployment string) (network.Attachment, error)
	// AttachOneOff is like Attach for a one-off container of the deployment. The address is reserved only until ctx is
	// done, so the container must be created before then.
	AttachOneOff func(ctx context.Context, deployment, id string) (network.Attachment, error)
	// PausedSince reports whether a pause on any node can explain a failed health check of the project that began at the given
	// time. It may be nil.
	PausedSince func(ctx context.Context, project string, since time.Time) bool
	// OnDiskFull is called when staging volume data stops at the disk reserve. It may be nil.
	OnDiskFull func()
	// CheckVolumes returns an error if a one-off container may not mount the deployment's volumes now. It may be nil.
	CheckVolumes func(deployment string) error
	// VolumeRecorded reports whether this node should already have a project's volume. Such a volume is never created for a
	// container, because it would be empty. It may be nil.
	VolumeRecorded func(project, name string) bool
	// VolumeGeneration returns the generation of this node's Docker volume for a project's volume; see fsm.VolumeGeneration.
	// If it is nil, the generation is 0.
	VolumeGeneration func(project, name string) uint64
	// CheckStorage returns the mount point of the disk that has held a directory, and errs.Conflict if it is not mounted. The engine counts as
	// unavailable while that applies to its volumes. It may be nil.
	CheckStorage func(dir string) (mountPoint string, err error)
	// DiskSpace returns the free and total bytes of the engine's disk, or zeros if they are unknown. The build cache shrinks while that
	// disk is low. It may be nil.
	DiskSpace func() (free, total int64)
	// Leases is asked before a container that mounts volumes starts. It may be nil.
	Leases LeaseGate
	// OpenBlob opens a local blob: the archive of a service's mounted files.
	OpenBlob func(digest string) (Blob, error)

	Lazy  bool // do not require the engine to respond yet; operations fail until it does
	Leave bool // open only to remove the node's objects; DataDir and Binary are not needed
	// KeepData makes TakeDown only stop a container that has databases or uploads outside its volumes. It is for a removal that no
	// command has asked for, on an engine that has no Trash.
	KeepData bool
}

// Change is an event of one of the node's containers or of the engine itself.
type Change struct {
	// All means that anything may have changed, because the engine became unreachable or recovered.
	All         bool
	Recovered   bool // whether the engine has recovered
	Project     string
	Deployment  string // "" for a project's server
	Description string // text for logs
	OutOfMemory bool   // whether the kernel has killed one of the container's processes
}

// Limits for the saved output of a removed container.
const (
	MaxSavedLines = 2000
	MaxSavedBytes = 1 << 20
)

// Line is a line of a container's output.
type Line struct {
	At     time.Time
	Stderr bool
	Text   string
}

// FinalOutput is the last output of an application's container.
type FinalOutput struct {
	Project, Deployment string
	Container           string // container ID
	Lines               []Line // the last lines, at most MaxSavedLines and MaxSavedBytes
}

// Blob is an open blob.
type Blob = disk.File

// ErrPauseExceeded is wrapped by the error of a scan that needed a longer pause than its limit.
var ErrPauseExceeded = errors.New("the changed files could not be copied within the maximum pause time")

// MinBuildMemory is the lowest default for the memory limit of a build step.
const MinBuildMemory = 2 << 30
