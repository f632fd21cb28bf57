package agent

import (
	"context"
	"io"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/secret/credential"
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

// Blobs is the node's content-addressed store. It can also fetch blobs from other nodes.
type Blobs interface {
	// Ensure fetches the blob from another node unless it is already here. It returns errs.BlobMissing if no node has
	// it.
	Ensure(ctx context.Context, digest string) error
	// Open opens a local blob. It returns errs.NotFound if the blob is absent.
	Open(digest string) (Blob, error)
	// Put stores r's content on a majority of nodes, including this one, and returns which nodes have it.
	Put(ctx context.Context, r io.Reader) (fsm.Held, error)
	// Drop removes the local blob. A missing blob is not an error.
	Drop(ctx context.Context, digest string) error
	// Verify checks the local blob against its digest at the rate that pace allows. It returns errs.NotFound if the
	// blob is absent and errs.Digest if it is corrupt. Any other error is inconclusive.
	Verify(ctx context.Context, digest string, pace Throttle) error
	// Replace replaces a corrupt blob with another node's copy, keeping the local blob until the copy is complete. It
	// returns errs.BlobMissing if no other node has it.
	Replace(ctx context.Context, digest string) error
}

// Blob is an open blob.
type Blob = engine.Blob

// Throttle limits a read rate. It is called with the number of bytes read and blocks until more may be read.
type Throttle func(ctx context.Context, bytes int) error

// Sites manages static releases on this node's disk.
type Sites interface {
	// Manifest reads an archive of the given format and returns the manifest of its release. root is the site's
	// directory in the tree; if it is "", the directory with index.html is used.
	Manifest(ctx context.Context, archive Blob, format, root string) (Manifest, error)
	// EnsureRelease extracts the files in the manifest from the archive, so that the release's directory is complete
	// and durable.
	EnsureRelease(ctx context.Context, d *fsm.Deployment, archive, manifest Blob) error
	// RepairRelease is like EnsureRelease but compares every existing byte, for a release that may have been modified.
	RepairRelease(ctx context.Context, d *fsm.Deployment, archive, manifest Blob) error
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
	Encoded      []byte
	Files        int
	Bytes        int64
	Requires     RequiredLevel
	Rules        bool // whether the site has serving rules, which apply from Level5
	RulesVersion int  // see fsm.Artifact
	// Dated returns Encoded with the files' modification times added, as manifests are stored from Level4 on. before is
	// the manifest of the active deployment, or nil. made is the new deployment's creation time.
	Dated func(before Blob, made time.Time) []byte
}

// RequiredLevel describes a feature of a source that older nodes cannot build or serve.
type RequiredLevel struct {
	What  string    // user-facing name of the feature
	Level fsm.Level // minimum cluster level, or 0 for any
}

// Inspector inspects this node's disk without changing it.
type Inspector interface {
	// Inspect fills in every field of an inventory.Holding except Server. It checks only that the release exists, not
	// its content. After an error, the state of the release is unknown.
	Inspect(ctx context.Context, project, deployment string) (inventory.Holding, error)
	// Verify compares a release with its manifest by name, size and mode. If pace is set, it also compares the content
	// at that rate. It returns errs.Digest for a difference and errs.NotFound for a missing release. Any other error is
	// inconclusive.
	Verify(ctx context.Context, d *fsm.Deployment, manifest Blob, pace Throttle) error
	// Releases returns the deployments that have a release on disk, by project.
	Releases(ctx context.Context) (map[string][]string, error)
	// Disk returns the total and free space of the disk that holds the node's data.
	Disk() (inventory.Disk, error)
}

// Prober checks a deployment through the same path that serves user requests.
type Prober interface {
	// Routed returns errs.Unhealthy unless this node's ingress routes the deployment's own hostname to this node.
	Routed(ctx context.Context, d *fsm.Deployment) error
	// Probe runs one health check of the deployment on this node. It returns errs.Unhealthy if the check fails.
	Probe(ctx context.Context, d *fsm.Deployment) error
}

// Traffic reports on the requests that this node forwards to its containers.
type Traffic interface {
	// Busy reports whether the deployment's container has requests in flight.
	Busy(deployment string) bool
}

// Logs stores the log of each step.
type Logs interface {
	// Create opens the log of one attempt of a phase for appending.
	Create(deployment string, phase fsm.Phase, attempt int) (io.WriteCloser, error)
}

// Secrets encrypts and decrypts the secrets in the state.
type Secrets interface {
	// Env decrypts variables. It returns errs.KeyMissing if no reachable node has the key.
	Env(ctx context.Context, sealed map[string]fsm.Sealed) (map[string]string, error)
	// SealEnv encrypts variables with the current key.
	SealEnv(ctx context.Context, env map[string]string) (map[string]fsm.Sealed, error)
	// Credential decrypts a stored credential. It returns the zero value for the name "", and errs.NotFound for an
	// unknown name.
	Credential(ctx context.Context, name string) (credential.Credential, error)
}

// Tree is the result of a clone.
type Tree struct {
	Archive io.ReadCloser // the packed tree; closing it releases the clone's resources
	Format  string
	Commit  string // SHA
}

// Inspection is the result of inspecting a source tree: what to build from it, and how.
type Inspection struct {
	Kind fsm.ArtifactKind
	// Spec is the deployment's spec merged with the tree's project file. It is nil if there is no such file or it is
	// not used.
	Spec *fsm.Spec
	// SetBy records where the settings in Spec came from; nil below fsm.Level8.
	SetBy fsm.SetBy
	// Requires is the cluster level needed to build the tree into an image. For a site, see Site.Requires.
	Requires RequiredLevel
	// Env holds the project file's variables in plain text.
	Env map[string]string
	// Warnings describe likely mistakes that do not stop the deployment.
	Warnings []string
	// Site is the result of Sites.Manifest for a static tree, if the inspection has already produced it.
	Site *Manifest
	// Declare is set if the tree is a Compose application. Kind is then empty.
	Declare Declare
	// Generated is set if the image or the site is built with a generated Dockerfile.
	Generated *Generated
	// Notes explain how the tree is built.
	Notes []string
	// WatchDigest identifies the tree's watched files; "" if it has none. See fsm.Spec.Watch.
	WatchDigest string
}

// Sources fetches and reads deployment sources.
type Sources interface {
	// Clone fetches the tree of a commit. It may return errs.GitFailed, errs.Policy or errs.TooLarge.
	Clone(ctx context.Context, d *fsm.Deployment, g fsm.Git, c credential.Credential, progress engine.ProgressFunc) (Tree, error)
	// Inspect determines what to build from a source archive: an image if it has a Dockerfile, a site if it has
	// index.html or an output directory, or whatever its detected stack produces. Otherwise it returns errs.NoIndex with the names that it searched for.
	Inspect(ctx context.Context, archive Blob, d *fsm.Deployment) (Inspection, error)
	// Context writes the archive's tree, or the folder that a service is built from, as an uncompressed tar for use as a build context.
	Context(ctx context.Context, archive Blob, d *fsm.Deployment, w io.Writer) error
}

// Peers fetches images from other nodes.
type Peers interface {
	// FetchImage returns the image with that reference or ID from another node's engine, with its archive in the format
	// of Images.Save. It returns errs.ImageMissing if no node has it.
	FetchImage(ctx context.Context, reference string) (img engine.Image, archive io.ReadCloser, err error)
}
