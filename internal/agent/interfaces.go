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

// Proposer commits commands, through the leader wherever it is.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// Blobs is the node's content-addressed store and its way to the other nodes'.
type Blobs interface {
	// Ensure makes the blob present here, fetched from another node if need be. Nobody has it: errs.BlobMissing.
	Ensure(ctx context.Context, digest string) error
	// Open gives a blob that is present; absent: errs.NotFound.
	Open(digest string) (*os.File, error)
	// Put stores what r gives on this node and on others until a majority has it, and says who has.
	Put(ctx context.Context, r io.Reader) (fsm.Held, error)
	// Drop removes the blob here; absent is success.
	Drop(ctx context.Context, digest string) error
	// Verify compares the blob here with its digest, no faster than pace lets it: errs.NotFound when it is not here,
	// errs.Digest when it is damaged. Any other error says nothing about it.
	Verify(ctx context.Context, digest string, pace Pace) error
	// Replace puts another node's copy in the place of a damaged one, which stays until then. Nobody has it: errs.BlobMissing.
	Replace(ctx context.Context, digest string) error
}

// Pace is told how many bytes were read and returns when more may be.
type Pace func(ctx context.Context, bytes int) error

// Sites prepares and keeps static releases on this node's disk.
type Sites interface {
	// Manifest reads an archive of the given format and says what a release of it holds, as the bytes to store. root is the
	// directory of the tree that is the site, "" for where index.html is.
	Manifest(ctx context.Context, archive *os.File, format, root string) (Manifest, error)
	// EnsureRelease makes the release's directory complete and durable, from the archive as the manifest says.
	EnsureRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error
	// RepairRelease is EnsureRelease with every byte that is there compared, for a release that may have been altered.
	RepairRelease(ctx context.Context, d *fsm.Deployment, archive, manifest *os.File) error
	// EnsureWebroot makes the project's webroot link.
	EnsureWebroot(ctx context.Context, project string) error
	// EnsureCurrent makes the project's current link name the deployment, atomically.
	EnsureCurrent(ctx context.Context, project, deployment string) error
	// LeaveCurrent removes the link when it names the deployment.
	LeaveCurrent(ctx context.Context, project, deployment string) error
	// Prune removes the project's releases that keep refuses, and with the last one all of the project.
	Prune(ctx context.Context, project string, keep func(deployment string) bool) error
}

// Manifest is what Sites.Manifest found.
type Manifest struct {
	Encoded []byte
	Files   int
	Bytes   int64
	Later   Later
	Rules   bool // the site brings rules for how it is served, which count from Level5 on
	// Dated gives Encoded with the files' times, as it is written from Level4 on, for a version made at that time. before is the
	// manifest of the version that serves, nil for none.
	Dated func(before *os.File, made time.Time) []byte
}

// Later is something of a source that nodes of earlier versions cannot build or serve.
type Later struct {
	What  string    // for people
	Level fsm.Level // that every node has to follow, 0 for any
}

// SiteServers runs the servers of static sites on this node.
type SiteServers interface {
	// EnsureServer makes the project's server run and gives where this node reaches it, for people to see. It says what takes long.
	EnsureServer(ctx context.Context, project string, health fsm.Health, say Say) (endpoint string, err error)
	// RemoveServer removes the project's server; absent is success.
	RemoveServer(ctx context.Context, project string) error
	// Servers tells how the servers are, those of the given projects or all. itself: there are none, for the node itself
	// serves. An error says nothing about them.
	Servers(ctx context.Context, projects ...string) (found []inventory.ContainerState, itself bool, err error)
	// ServerOrder says how the project's server should be.
	ServerOrder(project string, health fsm.Health) (inventory.ContainerOrder, error)
}

// Inspector looks at what this node has on its disk and changes nothing.
type Inspector interface {
	// Inspect fills in a Holding but for Server; of the release it says only that it is there. An error says nothing about
	// what is there.
	Inspect(ctx context.Context, project, deployment string) (inventory.Holding, error)
	// Verify compares a release with its manifest, by names, sizes and modes, and with a pace byte by byte too, no faster than
	// that: errs.Digest when it differs, errs.NotFound when it is not there. Any other error says nothing about it.
	Verify(ctx context.Context, d *fsm.Deployment, manifest *os.File, pace Pace) error
	// Releases gives the deployments that have a release on the disk, by project.
	Releases(ctx context.Context) (map[string][]string, error)
	// Disk tells how much room there is for the node's data.
	Disk() (inventory.Disk, error)
}

// Prober looks at a release the way its users do.
type Prober interface {
	// Routed reports that this node's ingress leads the release's own host here; errs.Unhealthy when it does not.
	Routed(ctx context.Context, d *fsm.Deployment) error
	// Probe makes one health check of the release on this node; errs.Unhealthy when it does not pass.
	Probe(ctx context.Context, d *fsm.Deployment) error
}

// Logs keeps what is written about each step.
type Logs interface {
	// Create opens the log of one attempt of a phase for appending.
	Create(deployment string, phase fsm.Phase, attempt int) (io.WriteCloser, error)
}

// Credential is what is shown to a registry or a git server. The zero value shows nothing.
type Credential struct {
	Server     string // host, or host:port: shown to no other
	Username   string
	Secret     string // password, token or private key
	KnownHosts string
}

// Secrets opens what is sealed in the state.
type Secrets interface {
	// Env opens the values of an environment. A key that no reachable node has: errs.KeyMissing.
	Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error)
	// SealEnv closes the values of an environment with the present key.
	SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error)
	// Credential opens a stored credential; "" gives the zero value, one that is gone errs.NotFound.
	Credential(ctx context.Context, name string) (Credential, error)
}

// Say takes a line for the step's log, and how far the work is in per cent, or -1 where nobody knows.
type Say func(line string, percent int)

// Tree is what a clone has given.
type Tree struct {
	Archive io.ReadCloser // the packed tree; closing it frees what the clone took
	Format  string
	Commit  string // SHA
}

// Found is what a source's tree says about how to make something of it.
type Found struct {
	Kind fsm.ArtifactKind
	// Spec is the deployment's with the tree's project file; nil when there is none or it is not asked for.
	Spec *fsm.Spec
	// SetBy records where the settings in Spec came from; nil below fsm.Level8.
	SetBy fsm.SetBy
	// Later is of a tree that is built into an image; of a site Site has it.
	Later Later
	// Env is the project file's environment, in clear.
	Env map[string]string
	// Warnings are for who deploys it: what is deployed as it is, and hardly meant so.
	Warnings []string
	// Site is what Sites.Manifest would find of a static tree, where looking at it has shown that already.
	Site *Manifest
}

// Sources reads what is deployed.
type Sources interface {
	// Clone gets the tree of a commit. errs.GitFailed, errs.Policy, errs.TooLarge.
	Clone(ctx context.Context, g fsm.Git, c Credential, say Say) (Tree, error)
	// Inspect looks through a source's archive: a Dockerfile makes an image, index.html or an output directory a site.
	// Neither: errs.NoIndex, naming what was looked for.
	Inspect(ctx context.Context, archive *os.File, d *fsm.Deployment) (Found, error)
	// Context writes the archive's tree as the plain tar that a build reads.
	Context(ctx context.Context, archive *os.File, format string, w io.Writer) error
}

// Build is an image to be built.
type Build struct {
	Project, Deployment string
	ProjectIndex        uint64 // log index at which the project was created; a new project of the same name has another
	Source              string // digest of the tree's archive
	Spec                fsm.Build
	Credential          Credential        // for the registry of its base images
	Key                 string            // private one that its steps may use, "" for none
	Secrets             map[string]string // what its steps may ask for, by ID: the deployment's environment
	// Authorize is called for each image that the build reads, and fails the build with its error. It is nil for a build that may
	// read any image. Only such a build may run a custom frontend, whose use of images and cache mounts cannot be checked.
	Authorize func(ctx context.Context, name string, img Image) error
	// Context writes the build context as a plain tar, each time it is called.
	Context func(w io.Writer) error
}

// Images is what this node's engine has of images. Without an engine every method gives errs.NoEngine.
type Images interface {
	// Pull makes the engine have the image as its policy says. Not to be had: errs.ImageMissing.
	Pull(ctx context.Context, src fsm.Image, c Credential, say Say) (fsm.ImageRef, error)
	// AskRegistry says why the engine could not pull what the reference names, nil when its registry has it: the errors of
	// Pull. Nothing is pulled. The platforms are those it can be had for, none when that is not known.
	AskRegistry(ctx context.Context, reference string, c Credential) (platforms []string, err error)
	// Build builds the image, or finds it built: errs.BuildFailed. What a build that fails or is cancelled leaves behind is
	// removed.
	Build(ctx context.Context, b Build, say Say) (fsm.ImageRef, error)
	// Has reports whether the engine has the image, whatever it calls it.
	Has(ctx context.Context, img fsm.ImageRef) (bool, error)
	// Provenance reports how the image got onto the engine. Not here: errs.ImageMissing.
	Provenance(ctx context.Context, img fsm.ImageRef) (Provenance, error)
	// Volumes gives the paths that an image declares as VOLUME. Not here: errs.ImageMissing.
	Volumes(ctx context.Context, img fsm.ImageRef) ([]string, error)
	// Save writes the image as an archive of the format FormatImage.
	Save(ctx context.Context, img fsm.ImageRef, w io.Writer) error
	// Tag gives an image the name by which RemoveImages finds it for the deployment.
	Tag(ctx context.Context, project, deployment string, img fsm.ImageRef) error
	// Load reads what Save wrote; when the image is not in it, errs.Digest.
	Load(ctx context.Context, r io.Reader, img fsm.ImageRef) error
}

// Containers runs applications on this node. Without an engine every method gives errs.NoEngine.
type Containers interface {
	// EnsureContainer makes the deployment's container be there as its spec says, and run. The image is there.
	EnsureContainer(ctx context.Context, d *fsm.Deployment, env map[string]string) (fsm.Instance, error)
	// KeepData makes what the deployment's container has in nameless volumes the project's, where its spec has volumes for the data
	// of its image.
	KeepData(ctx context.Context, d *fsm.Deployment) error
	// CheckContainer makes one check of the container: that it runs and, by the spec's type, the image's own check, a
	// command or a TCP connection. It fails with errs.Unhealthy; when the container has ended, the error, or one that it
	// wraps, has a method Ended that reports true, and when it was started too lately to tell, a method Young. One that
	// was stopped with its engine is an error of the engine that has a method Interrupted. http reports that the spec
	// wants HTTP, which is not checked here.
	CheckContainer(ctx context.Context, d *fsm.Deployment) (http bool, err error)
	// Busy reports whether the deployment's container on this node has requests that it has not answered yet.
	Busy(project, deployment string) bool
	// StopContainer lets the deployment's container finish the requests it has, at most for grace, then stops and removes
	// it; absent is success.
	StopContainer(ctx context.Context, project, deployment string, grace time.Duration) error
	// RemoveImages removes the images of a deployment that nothing else uses: what was built for it, and the image itself
	// unless keep, asked with all that it may be known by, says that another deployment needs it. A deployment without an
	// ID stands for all of its project. Absent is success.
	RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error
	// RemoveVolumes removes those of a project's volumes on this node that keep refuses, with what is in them; the project's
	// containers that have them are gone. Absent is success.
	RemoveVolumes(ctx context.Context, project string, keep func(v Volume) bool) error
	// Containers tells how the application containers of this node are, those of the given projects or all. An error says
	// nothing about them.
	Containers(ctx context.Context, projects ...string) ([]inventory.ContainerState, error)
	// ContainerOrder says how the deployment's container should be; an image that is not here is errs.ImageMissing.
	ContainerOrder(ctx context.Context, d *fsm.Deployment) (inventory.ContainerOrder, error)
	// Remains lists what the engine has of Kontiki's own for this node, needed or not. An image is listed once for each project
	// whose deployments gave it a name.
	Remains(ctx context.Context) ([]inventory.Zombie, error)
	// RemoveZombie removes a container or what builds have left, as Remains lists it; what is not this node's own by now is
	// errs.Conflict. Absent is success.
	RemoveZombie(ctx context.Context, s inventory.Zombie, grace time.Duration) error
}

// Output gives what applications wrote.
type Output interface {
	// Tail gives the last lines that a deployment's container on this node wrote, oldest first; none without a container.
	Tail(ctx context.Context, project, deployment string, lines int) ([]string, error)
}

// Volume is a volume of a project on this node.
type Volume struct {
	Project    string
	Deployment string // ID of the one it was made for
	Index      uint64 // of the log entry that created that one
	Name       string // as specs call it
}

// Peers reaches what only other nodes have.
type Peers interface {
	// FetchImage gives the image that a node's engine has under that reference or ID, and its archive, as Images.Save
	// writes it. No node has it: errs.ImageMissing.
	FetchImage(ctx context.Context, reference string) (img Image, archive io.ReadCloser, err error)
}
