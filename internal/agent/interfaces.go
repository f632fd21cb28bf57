package agent

import (
	"context"
	"io"
	"os"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Replica is this node's view of the committed state.
type Replica interface {
	State() *fsm.State
	Changed() <-chan struct{}
}

// Proposer commits commands through the current leader.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// Blobs is the node's content-addressed store, with access to those of other nodes.
type Blobs interface {
	// Ensure fetches the blob from another node unless it is already here. It returns errs.BlobMissing if no node has
	// it.
	Ensure(ctx context.Context, digest string) error
	// Open opens a local blob. It returns errs.NotFound if the blob is absent.
	Open(digest string) (*os.File, error)
	// Put stores r's content on a majority of nodes, including this one, and returns which nodes have it.
	Put(ctx context.Context, r io.Reader) (fsm.Held, error)
	// Drop removes the local blob. A missing blob is not an error.
	Drop(ctx context.Context, digest string) error
	// Verify checks the local blob against its digest at the rate that pace allows. It returns errs.NotFound if the
	// blob is absent and errs.Digest if it is corrupt. Any other error is inconclusive.
	Verify(ctx context.Context, digest string, pace Pace) error
	// Replace replaces a corrupt blob with another node's copy, keeping the old one until then. It returns
	// errs.BlobMissing if no other node has it.
	Replace(ctx context.Context, digest string) error
}

// Pace limits a read rate. It is called with the number of bytes read and blocks until more may be read.
type Pace func(ctx context.Context, bytes int) error

// Sites manages static releases on this node's disk.
type Sites interface {
	// Manifest reads an archive of the given format and returns the manifest of its release. root is the site's
	// directory in the tree; if it is "", the directory with index.html is used.
	Manifest(ctx context.Context, archive *os.File, format, root string) (Manifest, error)
	// EnsureRelease extracts the files in the manifest from the archive, so that the release's directory is complete
	// and durable.
	EnsureRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error
	// RepairRelease is like EnsureRelease but compares every existing byte, for a release that may have been modified.
	RepairRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error
	// EnsureWebroot creates the project's webroot symlink.
	EnsureWebroot(ctx context.Context, project string) error
	// EnsureCurrent atomically points the project's current symlink to the deployment.
	EnsureCurrent(ctx context.Context, project, deployment string) error
	// LeaveCurrent removes the current symlink if it points to the deployment.
	LeaveCurrent(ctx context.Context, project, deployment string) error
	// Prune removes the project's releases for which keep returns false. The project's directory is removed with the
	// last one.
	Prune(ctx context.Context, project string, keep func(deployment string) bool) error
}

// Manifest is the result of Sites.Manifest.
type Manifest struct {
	Encoded  []byte
	Files    int
	Bytes    int64
	Requires RequiredLevel
	Rules    bool // whether the site has serving rules, which apply from Level5
	// Dated returns Encoded with modification times, the format used from Level4, for a deployment created at made.
	// before is the manifest of the active deployment, or nil.
	Dated func(before *os.File, made time.Time) []byte
}

// RequiredLevel describes a feature of a source that older nodes cannot build or serve.
type RequiredLevel struct {
	What  string    // user-facing name of the feature
	Level fsm.Level // minimum cluster level, or 0 for any
}

// SiteServers runs the servers of static sites on this node.
type SiteServers interface {
	// EnsureServer ensures that the project's server is running and returns its local address, for display. It reports
	// the progress of slow operations.
	EnsureServer(ctx context.Context, project string, health fsm.Health, say ProgressFunc) (endpoint string, err error)
	// RemoveServer removes the project's server. A missing server is not an error.
	RemoveServer(ctx context.Context, project string) error
	// Servers returns the state of the given projects' servers, or of all servers. itself is true if there are none
	// because the node serves sites directly. After an error their state is unknown.
	Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, itself bool, err error)
	// ServerOrder returns the expected state of the project's server.
	ServerOrder(project string, health fsm.Health) (inventory.ContainerOrder, error)
}

// Inspector inspects this node's disk without changing it.
type Inspector interface {
	// Inspect fills in every field of a Holding except Server. It checks only that the release exists, not its content.
	// After an error the state is unknown.
	Inspect(ctx context.Context, project, deployment string) (inventory.Holding, error)
	// Verify compares a release with its manifest by name, size and mode. If pace is set, it also compares the content
	// at that rate. It returns errs.Digest for a difference and errs.NotFound for a missing release. Any other error is
	// inconclusive.
	Verify(ctx context.Context, d *fsm.Deployment, manifest *os.File, pace Pace) error
	// Releases returns the deployments that have a release on disk, by project.
	Releases(ctx context.Context) (map[string][]string, error)
	// Disk returns the total and free space for the node's data.
	Disk() (inventory.Disk, error)
}

// Prober checks a deployment through the same path that its users take.
type Prober interface {
	// Routed returns errs.Unhealthy unless this node's ingress routes the deployment's own hostname to this node.
	Routed(ctx context.Context, d *fsm.Deployment) error
	// Probe runs one health check of the deployment on this node. It returns errs.Unhealthy if the check fails.
	Probe(ctx context.Context, d *fsm.Deployment) error
}

// Logs stores the log of each step.
type Logs interface {
	// Create opens the log of one attempt of a phase for appending.
	Create(deployment string, phase fsm.Phase, attempt int) (io.WriteCloser, error)
}

// Credential authenticates to a registry or a git server. The zero value means anonymous access.
type Credential struct {
	Server     string // host or host:port; the credential is sent to no other server
	Username   string
	Secret     string // password, token or private key
	KnownHosts string
}

// Secrets encrypts and decrypts the secrets in the state.
type Secrets interface {
	// Env decrypts variables. It returns errs.KeyMissing if no reachable node has the key.
	Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error)
	// SealEnv encrypts variables with the current key.
	SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error)
	// Credential decrypts a stored credential. It returns the zero value for the name "", and errs.NotFound for an
	// unknown name.
	Credential(ctx context.Context, name string) (Credential, error)
}

// ProgressFunc receives a line for the step's log and the progress in percent, or -1 if the progress is unknown.
type ProgressFunc func(line string, percent int)

// Tree is the result of a clone.
type Tree struct {
	Archive io.ReadCloser // the packed tree; closing it releases the clone's resources
	Format  string
	Commit  string // SHA
}

// Found is the result of inspecting a source tree: what to build from it, and how.
type Found struct {
	Kind fsm.ArtifactKind
	// Spec is the deployment's spec merged with the tree's project file. It is nil if there is no such file or it is
	// not used.
	Spec *fsm.Spec
	// SetBy records where the settings in Spec came from; nil below fsm.Level8.
	SetBy fsm.SetBy
	// Requires applies to a tree that is built into an image. For a site, see Site.Requires.
	Requires RequiredLevel
	// Env holds the project file's variables in plain text.
	Env map[string]string
	// Warnings describe likely mistakes that do not stop the deployment.
	Warnings []string
	// Site is the result of Sites.Manifest for a static tree, if the inspection has already produced it.
	Site *Manifest
}

// Sources fetches and reads deployment sources.
type Sources interface {
	// Clone fetches the tree of a commit. It may return errs.GitFailed, errs.Policy or errs.TooLarge.
	Clone(ctx context.Context, g fsm.Git, c Credential, say ProgressFunc) (Tree, error)
	// Inspect determines what a source archive builds: an image if it has a Dockerfile, a site if it has index.html or
	// an output directory. Otherwise it returns errs.NoIndex with the names that it searched for.
	Inspect(ctx context.Context, archive *os.File, d *fsm.Deployment) (Found, error)
	// Context writes the archive's tree as an uncompressed tar, for use as a build context.
	Context(ctx context.Context, archive *os.File, format string, w io.Writer) error
}

// Build describes an image build.
type Build struct {
	Project, Deployment string
	ProjectIndex        uint64 // log index at which the project was created, which distinguishes projects that reuse a name
	Source              string // digest of the tree's archive
	Spec                fsm.Build
	Credential          Credential        // for the registry of its base images
	Key                 string            // private SSH key for build steps, or ""
	Secrets             map[string]string // build secrets by ID: the deployment's variables
	// Authorize is called for each image that the build reads, and fails the build with its error. It is nil for a build that may
	// read any image. Only such a build may run a custom frontend, whose use of images and cache mounts cannot be checked.
	Authorize func(ctx context.Context, name string, img Image) error
	// Context writes the build context as a plain tar, each time it is called.
	Context func(w io.Writer) error
}

// Images manages the images of this node's engine. Without an engine, every method returns errs.NoEngine.
type Images interface {
	// Pull pulls the image according to its pull policy. It returns errs.ImageMissing if the image is unavailable.
	Pull(ctx context.Context, src fsm.Image, c Credential, say ProgressFunc) (fsm.ImageRef, error)
	// AskRegistry checks that the registry has the image, without pulling it, and returns the same errors as Pull.
	// platforms lists the platforms that it is available for, and is empty if they are unknown.
	AskRegistry(ctx context.Context, reference string, c Credential) (platforms []string, err error)
	// Build builds the image unless it is already built. It returns errs.BuildFailed if the build fails, and cleans up
	// after a failed or canceled build.
	Build(ctx context.Context, b Build, say ProgressFunc) (fsm.ImageRef, error)
	// Has reports whether the engine has the image under any name.
	Has(ctx context.Context, img fsm.ImageRef) (bool, error)
	// Provenance reports how the image got onto the engine. It returns errs.ImageMissing if the image is absent.
	Provenance(ctx context.Context, img fsm.ImageRef) (Provenance, error)
	// Volumes returns the paths that an image declares with VOLUME. It returns errs.ImageMissing if the image is
	// absent.
	Volumes(ctx context.Context, img fsm.ImageRef) ([]string, error)
	// Save writes the image as an archive of the format FormatImage.
	Save(ctx context.Context, img fsm.ImageRef, w io.Writer) error
	// Tag tags an image for the deployment, so that RemoveImages can find it.
	Tag(ctx context.Context, project, deployment string, img fsm.ImageRef) error
	// Load reads an archive written by Save. It returns errs.Digest if the archive does not contain the image.
	Load(ctx context.Context, r io.Reader, img fsm.ImageRef) error
}

// Containers runs applications on this node. Without an engine, every method returns errs.NoEngine.
type Containers interface {
	// EnsureContainer ensures that the deployment's container exists, matches its spec and is running. The image must
	// be present.
	EnsureContainer(ctx context.Context, d *fsm.Deployment, env map[string]string) (fsm.Instance, error)
	// KeepData turns the container's anonymous volumes into project volumes, for the image volumes listed in the spec.
	KeepData(ctx context.Context, d *fsm.Deployment) error
	// CheckContainer checks once that the container is running and, depending on the spec, runs the image's health
	// check, a command or a TCP check. http is true if the spec requires an HTTP check, which the caller must run.
	//
	// A failed check is errs.Unhealthy. An error in its chain has an Ended method that returns true if the container
	// has exited, or a Young method if it started too recently to be judged. If the container was stopped by an engine
	// shutdown, the error is an engine error with an Interrupted method.
	CheckContainer(ctx context.Context, d *fsm.Deployment) (http bool, err error)
	// Busy reports whether the deployment's container on this node has requests in flight.
	Busy(project, deployment string) bool
	// StopContainer waits up to grace for the container's requests to finish, then stops and removes it. A missing
	// container is not an error.
	StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error
	// RemoveImages removes a deployment's unused images: its build results, and the image itself unless keep, called
	// with all the image's names, returns true. A deployment without an ID means all deployments of its project. A
	// missing image is not an error.
	RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error
	// RemoveVolumes removes the project's volumes on this node for which keep returns false, including their data and
	// any of the project's containers that use them. A missing volume is not an error.
	RemoveVolumes(ctx context.Context, project string, keep func(v Volume) bool) error
	// Containers returns the state of this node's application containers, for the given projects or for all. After an
	// error their state is unknown.
	Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error)
	// ContainerOrder returns the expected state of the deployment's container. It returns errs.ImageMissing if the
	// image is absent.
	ContainerOrder(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error)
	// Remains lists all objects in the engine that this node owns, whether needed or not. An image is listed once for
	// each project that has tagged it.
	Remains(ctx context.Context) ([]inventory.Zombie, error)
	// RemoveZombie removes a container or build leftover listed by Remains. It returns errs.Conflict if this node no
	// longer owns the object. A missing object is not an error.
	RemoveZombie(ctx context.Context, s inventory.Zombie, grace time.Duration) error
}

// Output reads the output of applications.
type Output interface {
	// Tail returns the last output lines of a deployment's container on this node, oldest first, or none if there is no
	// container.
	Tail(ctx context.Context, project, deployment string, lines int) ([]string, error)
}

// Volume is a volume of a project on this node.
type Volume struct {
	Project    string
	Deployment string // ID of the deployment that it was created for
	Index      uint64 // log index at which that deployment was created
	Name       string // its name in the spec
}

// Peers fetches images from other nodes.
type Peers interface {
	// FetchImage returns the image with that reference or ID from another node's engine, with its archive in the format
	// of Images.Save. It returns errs.ImageMissing if no node has it.
	FetchImage(ctx context.Context, reference string) (img Image, archive io.ReadCloser, err error)
}
