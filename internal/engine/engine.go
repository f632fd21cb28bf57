// Package engine says what a node needs of an engine that runs containers. Package docker is one. Another one is a package
// that implements Engine, and a line in node/engine.go that opens it.
//
// What is the same for all engines is here too: how names of images are written in full, and what a Dockerfile may say.
//
// Every engine keeps these rules:
//
//   - Each method looks at what there is and acts on the difference only. It can be cut off at any instant and run again.
//     What is done already, or absent already when it is to be removed, is success.
//   - What is the node's own is known by cluster and node, which the engine writes down with it, never by a name. Nothing else is
//     touched.
//   - An engine that fails, hangs or is away gives an error, never "nothing there". Every call to it has a deadline.
//   - Errors are of the codes that the methods name. Those of the engine itself are errs.DockerError and errs.DockerTimeout.
//   - All methods are safe for concurrent use.
package engine

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"time"

	"kontiki/fsm"
	"kontiki/internal/agent"
	"kontiki/inventory"
)

// Engine runs the containers of one node and has their images. The agent's interfaces say what brings deployments up and looks
// after them; the rest is what the node asks for itself.
type Engine interface {
	agent.SiteServers // servers of static sites
	agent.Images      // pulled, built, saved, loaded
	agent.Containers  // applications, with their volumes
	agent.Output      // the last lines of an application

	// ServeRelease answers the request with exactly that release of a static site, from the project's server. It returns an
	// error only when it has written nothing.
	ServeRelease(w http.ResponseWriter, r *http.Request, project, deployment string) error
	// ServeContainer answers the request with an application that has the given time to begin its answer. It returns an error only
	// when it has written nothing. The error has a method Sent that reports true when the application may have had the request,
	// and a method Slow when the time was up.
	ServeContainer(w http.ResponseWriter, r *http.Request, project, deployment string, within time.Duration) error

	// FindImage gives the image that the engine knows by a name or an ID. Not here: errs.ImageMissing.
	FindImage(ctx context.Context, name string) (fsm.ImageRef, error)
	// OutputOf gives what a container wrote since the time, line by line. No such container: errs.NotFound.
	OutputOf(ctx context.Context, container string, since time.Time, fn func(at time.Time, stderr bool, line string) error) error

	// SweepPulls settles what pulls of a process that was killed have brought, before the agent begins. needed tells, by all that
	// an image may be known by, whether a deployment comes to use it.
	SweepPulls(ctx context.Context, needed func(names []string) bool) error
	// Tidy removes what builds and pulls that were cut off have left, now and then until ctx ends.
	Tidy(ctx context.Context, needed func(names []string) bool)
	// Watch tells of changes, one at a time, until ctx ends.
	Watch(ctx context.Context, tell func(Change))

	// Usage tells what the node's containers use that run, and which engine it is. It asks each of them once, several at a time.
	Usage(ctx context.Context) (Usage, error)
	// Platform gives what the engine runs, such as linux/arm64.
	Platform(ctx context.Context) (string, error)
	// Host gives the engine's address.
	Host() string
	// Belongings lists the node's containers and volumes.
	Belongings(ctx context.Context) (inventory.Belongings, error)
	// TakeDown stops and removes those of the containers that are the node's, and gives the names of those that are gone.
	TakeDown(ctx context.Context, which []inventory.Belonging) (gone []string, err error)
	// ReadVolumes writes what the project has in volumes on this node, as volume.Pack does, and gives their names; none when there are
	// none, and nothing is written then. The containers that have them are paused meanwhile.
	ReadVolumes(ctx context.Context, project string, w io.Writer) (names []string, err error)
	// SweepCopies ends what reads and writes of volumes' data have left that a process was killed in: the containers that copied, and the pause
	// of those that have the volumes. Those of this process go on.
	SweepCopies(ctx context.Context) error
	// FillVolumes puts what ReadVolumes has written into the volumes of those names that the deployment is to have, in place of what they
	// have. No container may have them yet. After an error it can be done again.
	FillVolumes(ctx context.Context, d *fsm.Deployment, names []string, r io.Reader) error
	// FindVolumes returns what the engine has under each of the names of a project's volumes, in their order. A volume is only reported as
	// absent if the engine says so.
	FindVolumes(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error)
	// Discard removes volumes of the node with what is in them.
	Discard(ctx context.Context, volumes []inventory.Belonging) error
	// Close ends the connections to the engine; what runs goes on.
	Close() error
}

// Config is what an engine is opened with. ClusterID, NodeID and DataDir are required.
type Config struct {
	Host      string       // of the engine, such as unix:///var/run/docker.sock; "" for the one Docker's environment names
	ClusterID string       // with NodeID it says which containers are ours
	NodeID    string       //
	DataDir   string       // the folder <DataDir>/static/<project> is what a project's server serves
	Binary    string       // a statically linked kontiki; "" for the running one
	Command   []string     // the server's arguments; it serves /site on port 80. nil for those of kontiki serve
	Check     []string     // the health check's arguments, exit code 0 means healthy. nil for those of kontiki serve
	Logger    *slog.Logger // slog.Default when nil

	BuildMemory int64 // bytes a step of a build may use; 0 for 2 GiB
	BuildCache  int64 // bytes that builds may leave for later ones; 0 for 10 GiB

	// Keep is given what an application's container wrote last, after it was stopped and before it is removed: again when the
	// removal is. nil keeps nothing.
	Keep func(ctx context.Context, last Ending) error
	// Probe makes a health check over HTTP of a deployment's container at its host:port on this machine, before it replaces
	// another one. nil makes none.
	Probe func(ctx context.Context, d *fsm.Deployment, addr string) error

	Later bool // the engine need not answer yet; until it does every operation fails
	Leave bool // only to take down what is there: it runs nothing, and needs neither DataDir nor Binary
}

// Change is something that has happened to a container of ours, or to the engine itself.
type Change struct {
	// All says that anything may have changed: the engine went away, or is back.
	All        bool
	Back       bool // the engine answers again
	Project    string
	Deployment string // "" for a project's server
	What       string // for people
}

// What is kept at most of a container that is removed.
const (
	KeptLines = 2000
	KeptBytes = 1 << 20
)

// Line is a line of a container's output.
type Line struct {
	At     time.Time
	Stderr bool
	Text   string
}

// Ending is the end of what an application's container wrote.
type Ending struct {
	Project, Deployment string
	Container           string // ID
	Lines               []Line // KeptLines and KeptBytes at most, the last ones
}
