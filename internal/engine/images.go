package engine

import (
	"context"
	"errors"
	"io"
	"time"

	"kontiki/fsm"
	"kontiki/internal/secret/credential"
)

// ErrIncompleteImage is wrapped by the error for an image that the engine lists, but whose content it partly lacks.
var ErrIncompleteImage = errors.New("the image is incomplete")

// Images manages the images of this node's engine. Without an engine, every method returns errs.NoEngine.
type Images interface {
	// Pull pulls the image according to its pull policy. It returns errs.ImageMissing if the image is unavailable.
	Pull(ctx context.Context, src fsm.Image, c credential.Credential, progress ProgressFunc) (fsm.ImageRef, error)
	// CheckRegistry checks that the registry has the image, without pulling it, and returns the same errors as Pull.
	// platforms lists the platforms that it is available for, and is empty if they are unknown.
	CheckRegistry(ctx context.Context, reference string, c credential.Credential) (platforms []string, err error)
	// Build builds the image unless it is already built. It returns errs.BuildFailed if the build fails, and cleans up
	// after a failed or canceled build.
	Build(ctx context.Context, b Build, progress ProgressFunc) (fsm.ImageRef, error)
	// Has reports whether the engine has the image under any name. It returns ErrIncompleteImage if the image is unusable.
	Has(ctx context.Context, img fsm.ImageRef) (bool, error)
	// Provenance reports how the image got onto the engine. It returns errs.ImageMissing if the image is absent.
	Provenance(ctx context.Context, img fsm.ImageRef) (Provenance, error)
	// Volumes returns the paths that an image declares with VOLUME. It returns errs.ImageMissing if the image is
	// absent.
	Volumes(ctx context.Context, img fsm.ImageRef) ([]string, error)
	// Save writes the image as an archive of the format FormatImage. It returns ErrIncompleteImage if the archive lacks content.
	Save(ctx context.Context, img fsm.ImageRef, w io.Writer) error
	// Tag tags an image for the deployment, so that RemoveImages can find it.
	Tag(ctx context.Context, project, deployment string, img fsm.ImageRef) error
	// Load reads an archive written by Save. It returns errs.Digest if the archive does not contain the image.
	Load(ctx context.Context, r io.Reader, img fsm.ImageRef) error
}

// ProgressFunc receives a line for the step's log and the progress in percent, or -1 if the progress is unknown.
type ProgressFunc func(line string, percent int)

// Build describes an image build.
type Build struct {
	Project, Deployment string
	ProjectIndex        uint64 // log index at which the project was created, which distinguishes projects that reuse a name
	Source              string // digest of the tree's archive
	Spec                fsm.Build
	Credential          credential.Credential // credential for the registry of the base images
	Key                 string                // private SSH key for build steps, or ""
	Secrets             map[string]string     // build secrets by ID: the deployment's variables
	// Authorize is called for each image that the build reads. If it returns an error, the build fails with that error.
	// Authorize is nil for a build that may read any image. Only such a build may run a custom frontend, because a
	// custom frontend's use of images and cache mounts cannot be checked.
	Authorize func(ctx context.Context, name string, img Image) error
	// Fork is set if the source is a pull request from a fork. The build then fails with errs.Policy if its steps could connect
	// to a project on the engine's default bridge. BridgeInUse reports that the cluster has or is about to have such a project.
	Fork, BridgeInUse bool
	// Context writes the build context as a plain tar, each time it is called.
	Context func(w io.Writer) error
}

// Image is an image with its provenance.
type Image struct {
	fsm.ImageRef
	Provenance
}

// Provenance describes how an image got onto an engine. The zero value describes an image that an operator put there.
type Provenance struct {
	Names    []string `json:"names,omitempty"`     // all names and IDs of the image; see fsm.ImageRef.Is
	Digests  []string `json:"digests,omitempty"`   // repository@digest of each repository it was pulled from
	BuiltFor string   `json:"built_for,omitempty"` // project that this cluster built the image for
	BuiltBy  string   `json:"built_by,omitempty"`  // deployment that built the image
	Managed  bool     `json:"managed,omitempty"`   // whether Kontiki built, pulled or loaded the image
	Tagged   bool     `json:"tagged,omitempty"`    // whether the image has a tag that Kontiki did not create

	// BuildOnly is set for a base image that is only in the builder's cache, not in the image store. Resolved is set if
	// the builder looked up the image's tag in the registry during this build.
	BuildOnly bool `json:"-"`
	Resolved  bool `json:"-"`

	Created time.Time `json:"-"` // when the image was built; zero if it is unknown
}
