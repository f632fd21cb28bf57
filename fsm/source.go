package fsm

import (
	"slices"
	"strings"

	"kontiki/internal/base/feature"
)

// SourceType is the kind of source that a deployment is built from.
type SourceType string

// The source types.
const (
	SourceUpload SourceType = "upload"
	SourceGit    SourceType = "git"
	SourceImage  SourceType = "image"
	SourceNone   SourceType = "none" // the deployment has only attached databases
)

// Source is what to deploy.
type Source struct {
	Type SourceType `json:"type"`
	// Digest (sha256:<hex>), Size (bytes) and Format (see package source) describe the source archive. For an upload they
	// are set from the start. For a git repository they are set once the pulling_source phase has packed the repository into
	// an archive.
	Digest string `json:"digest,omitempty"`
	Size   int64  `json:"size,omitempty"`
	Format string `json:"format,omitempty"`
	Label  string `json:"label,omitempty"` // user-defined version label, for display only
	Git    *Git   `json:"git,omitempty"`
	Image  *Image `json:"image,omitempty"`
}

// Git names a tree in a git repository.
type Git struct {
	URL        string `json:"url"`                  // https, ssh or a local path, without credentials
	Ref        string `json:"ref,omitempty"`        // requested branch, tag or commit; "" for the remote's HEAD
	Commit     string `json:"commit,omitempty"`     // 40-digit commit SHA that the pulling_source phase resolved Ref to
	Credential string `json:"credential,omitempty"` // name of a stored credential
	Submodules bool   `json:"submodules,omitempty"`
	LFS        bool   `json:"lfs,omitempty"`
}

// PullPolicy sets when an image is pulled from its registry.
type PullPolicy string

// The pull policies.
const (
	PullMissing PullPolicy = "missing" // pull if the builder's engine does not have the image; the default
	PullAlways  PullPolicy = "always"
	PullNever   PullPolicy = "never" // use only an image that some node already has
)

// Image names a container image.
type Image struct {
	Reference  string     `json:"reference"`            // normalized, such as docker.io/library/nginx:1.27
	Digest     string     `json:"digest,omitempty"`     // manifest digest in the registry, as resolved by pulling_source
	Credential string     `json:"credential,omitempty"` // name of a stored credential
	Pull       PullPolicy `json:"pull,omitempty"`
}

// ArtifactKind is the type of an artifact.
type ArtifactKind string

// The kinds of artifacts.
const (
	ArtifactStatic ArtifactKind = "static" // files, with a manifest
	ArtifactImage  ArtifactKind = "image"  // a container image
)

// FormatImage is the format of an image saved as a blob: the archive of docker save.
const FormatImage = "docker-archive"

// Artifact is the builder's output, which every target deploys.
type Artifact struct {
	Kind ArtifactKind `json:"kind"`
	// Content is the digest of the archive that the release is extracted from or the image is loaded from. It is "" for
	// an image that is pulled from its registry by digest.
	Content  string    `json:"content,omitempty"`
	Format   string    `json:"format,omitempty"`
	Manifest string    `json:"manifest,omitempty"` // for a static site, the digest of the manifest that Content must match
	Files    int       `json:"files,omitempty"`
	Bytes    int64     `json:"bytes"` // unpacked size; for an image, its size in the engine
	Image    *ImageRef `json:"image,omitempty"`
	// Rules is set if the site's _redirects and _headers files are applied. Sites built below Level5 serve them as
	// ordinary files.
	Rules bool `json:"rules,omitempty" level:"5"`
	// RulesVersion is RulesVersion2 for a site that has rules and was built at Level8 or later, and otherwise 0. A site
	// keeps the version that it was built with, so that an upgrade does not activate rules that previously had no effect.
	RulesVersion int `json:"rules_version,omitempty" level:"8"`
}

// RulesVersion2 is the version of a site's rules that also applies the rules in netlify.toml, and that compares the scheme
// of a URL in a rule.
const RulesVersion2 = 2

// ImageRef names one image exactly.
type ImageRef struct {
	// ID is the image ID in the builder's engine, sha256:<hex>. An engine with a different image store assigns a
	// different ID.
	ID        string `json:"id"`
	Reference string `json:"reference,omitempty"` // repository@sha256:<hex>; "" if the image is not in a registry
	Bytes     int64  `json:"bytes"`
	// Declares is nil if the image was recorded below Level4 and no ImageDescribe command has filled it in.
	Declares *Declares `json:"declares,omitempty" level:"4"`
	// Identity is a digest of the layers and configuration, sha256:<hex>, and is the same on every engine. For a
	// multi-platform image, it identifies the variant for the builder's platform.
	Identity string `json:"identity,omitempty" level:"4"`
	// Platforms lists the available platforms, such as linux/amd64. Empty means unknown.
	Platforms []string `json:"platforms,omitempty" level:"4"`
	// PostgresMajor is the image's PG_MAJOR variable, which the official PostgreSQL images set.
	PostgresMajor string `json:"postgres_major,omitempty" level:"9,optional"`
	// PostgresDistribution is alpine or the code name of a Debian release, if the variables of those images show it.
	PostgresDistribution string `json:"postgres_distribution,omitempty" level:"9,optional"`
}

// Is reports whether name refers to the image. It matches the ID or its first 20 hex digits, the identity, the
// reference, or the reference's digest, which some engines use as the ID.
func (r *ImageRef) Is(name string) bool {
	const begin = len("sha256:") + 20
	return name != "" && (name == r.ID || name == r.Identity || name == r.Reference || strings.HasSuffix(r.Reference, "@"+name) ||
		len(name) == begin && strings.HasPrefix(r.ID, name))
}

// MetadataGenerated is the key of the phase metadata that says whether a single container's Dockerfile was generated: "true" or "false".
// Earlier versions did not record it.
const MetadataGenerated = "generated"

// RecordedGenerated returns the MetadataGenerated of d, or else of the deployment whose image it reuses. It returns "" if there is none.
func (s *State) RecordedGenerated(d *Deployment) string {
	for ; d != nil; d = s.Deployment(d.RollbackOf) {
		if value := d.PhaseMetadata[MetadataGenerated]; value == "true" || value == "false" { // it is masked if a secret equals it
			return value
		}
	}
	return ""
}

// MetadataComposeFiles is the key of the phase metadata that lists an application's compose files, if it has several.
const MetadataComposeFiles = "compose_files"

// RecordedComposeFiles returns the MetadataComposeFiles of d, or else of the deployment that it repeats. It returns "" if there is none.
func (s *State) RecordedComposeFiles(d *Deployment) string {
	for ; d != nil; d = s.Deployment(d.RollbackOf) {
		if files := d.PhaseMetadata[MetadataComposeFiles]; files != "" {
			return files
		}
	}
	return ""
}

// MetadataPrivateImage is the key in Deployment.PhaseMetadata that marks a deployment that uses a private image without naming a
// credential. The mark keeps the image private after the deployment that built or pulled the image is pruned.
const MetadataPrivateImage = "image_private"

// HasPrivateImage reports whether d has an image that was built for a project or pulled with a credential.
func (d *Deployment) HasPrivateImage() bool {
	return d.Artifact != nil && d.Artifact.Image != nil && (d.Source.Image == nil || d.Source.Image.Credential != "" || d.PhaseMetadata[MetadataPrivateImage] != "")
}

// inheritPrivateImage marks a deployment that reuses the artifact of a marked one, which may be pruned first. It is called in each
// phase, because a replica starts before the first one has pulled its image.
func (t *tx) inheritPrivateImage(d *Deployment) {
	if d.RollbackOf == "" || d.Source.Image == nil || !t.has(feature.PrivateImages) {
		return
	}
	for of := t.state().Deployment(d.RollbackOf); of != nil; of = t.state().Deployment(of.RollbackOf) {
		if of.PhaseMetadata[MetadataPrivateImage] != "" {
			d.PhaseMetadata = merge(d.PhaseMetadata, map[string]string{MetadataPrivateImage: "true"})
			return
		}
	}
}

// inheritBuildRecords copies what the build has recorded to a deployment that repeats it, because the deployments in between are pruned.
func (t *tx) inheritBuildRecords(d *Deployment) {
	if s := t.state(); d.RollbackOf != "" && t.has(feature.ReplacedData) {
		d.PhaseMetadata = s.withBuildRecords(d, d.PhaseMetadata)
		if digest := s.watchDigest(d); digest != "" {
			d.PhaseMetadata = merge(d.PhaseMetadata, map[string]string{MetadataWatch: digest})
		}
	}
}

// withBuildRecords returns metadata with d's RecordedGenerated and RecordedComposeFiles.
func (s *State) withBuildRecords(d *Deployment, metadata map[string]string) map[string]string {
	if generated := s.RecordedGenerated(d); generated != "" {
		metadata = merge(metadata, map[string]string{MetadataGenerated: generated})
	}
	if files := s.RecordedComposeFiles(d); files != "" {
		metadata = merge(metadata, map[string]string{MetadataComposeFiles: files})
	}
	return metadata
}

// RunsOn reports whether a node of the given platform can run the image. It returns true if either platform is unknown.
func (r *ImageRef) RunsOn(platform string) bool {
	if platform == "" || len(r.Platforms) == 0 || slices.Contains(r.Platforms, platform) {
		return true
	}
	switch platform { // 64-bit platforms also run their 32-bit images
	case "linux/amd64":
		return slices.Contains(r.Platforms, "linux/386")
	case "linux/arm64":
		return slices.Contains(r.Platforms, "linux/arm")
	}
	return false
}

// Resolved identifies the exact source that the pulling_source phase fetched.
type Resolved struct {
	Commit      string `json:"commit,omitempty"` // git commit
	Digest      string `json:"digest,omitempty"` // digest of the source archive, which Size and Format also describe
	Size        int64  `json:"size,omitempty"`
	Format      string `json:"format,omitempty"`
	ImageDigest string `json:"image_digest,omitempty"`
}

// IsImage reports whether the deployment runs containers. For a source that must be built, it is false until the
// artifact is known.
func (d *Deployment) IsImage() bool {
	return d.Source.Type == SourceImage || d.Artifact != nil && d.Artifact.Kind == ArtifactImage
}

// RoleIn returns which nodes work in a phase of this deployment.
func (d *Deployment) RoleIn(p Phase) Role {
	role := p.row().role
	switch {
	case role == RoleBuilder && d.RollbackOf != "",
		p == PhasePullingSource && d.IsChild() && d.Source.Type != SourceImage, // a child's parent has already pulled the source
		role == RoleTarget && d.IsParent(),
		p == PhaseBuilding && d.Source.Type == SourceImage,
		p == PhaseCreatingSymlinks && d.IsImage():
		return RoleNone
	}
	return role
}
