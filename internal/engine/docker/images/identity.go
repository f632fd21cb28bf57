package images

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// Docker has two image stores, which identify images differently. In the classic store, an image's ID is the digest of
// its configuration, and RepoDigests lists its registry digests. In the containerd store, the default since Docker 29,
// the ID is the digest of a manifest or index, and RepoDigests has an entry for every repository that the image is
// tagged in, whether or not a registry has it. The cluster therefore uses an identity that is the same in both stores.

// identityOf hashes what a container gets from the image: its layers and its configuration. It excludes fields that
// only one store keeps, and when and how the image was built.
func identityOf(img image.InspectResponse) (string, error) {
	parts := []any{daemon.PlatformOf(img.Os, img.Architecture), nonNil(img.RootFS.Layers)}
	if c := img.Config; c != nil {
		parts = append(parts, nonNil(c.Entrypoint), nonNil(c.Cmd), nonNil(c.Env), c.WorkingDir, c.User, slices.Sorted(maps.Keys(c.ExposedPorts)),
			slices.Sorted(maps.Keys(c.Volumes)), daemon.Pairs(c.Labels), c.StopSignal)
		if h := c.Healthcheck; h != nil && len(h.Test) > 0 {
			parts = append(parts, h.Test, h.Interval, h.Timeout, h.StartPeriod, h.Retries)
		}
	}
	text, err := json.Marshal(parts)
	if err != nil {
		return "", fmt.Errorf("failed to encode the identity of image %s: %w", img.ID, err)
	}
	sum := sha256.Sum256(text)
	return "sha256:" + hex.EncodeToString(sum[:]), nil
}

// nonNil turns a nil list into an empty one, because one image store returns nil where the other returns an empty list.
func nonNil(list []string) []string { return append([]string{}, list...) }

// imageAliases returns all names under which a deployment may refer to this image; see fsm.ImageRef.Is. Kontiki's tags
// contain only the start of the image's cluster-wide ID, so the names derived from them are ID prefixes.
func (st *Store) imageAliases(img image.InspectResponse) ([]string, error) {
	same, err := identityOf(img)
	names := []string{img.ID, same}
	for _, tag := range img.RepoTags {
		if _, hash, _ := strings.Cut(tag, ":"); tag == st.OwnTag(hash) || tag == st.foundTag(hash) {
			names = append(names, "sha256:"+hash)
		}
	}
	for _, d := range img.RepoDigests {
		if named, err := engine.ParseImageName(d); err == nil {
			names = append(names, named.String())
		}
	}
	return names, err
}

// LookUpImage finds the image ref on this engine: by its ID, by its registry digest (which selects this machine's
// platform), or by the tag that it was loaded under. If it is absent, the error satisfies cerrdefs.IsNotFound.
func (st *Store) LookUpImage(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
	img, err := st.InspectImage(ctx, ref.ID)
	if err == nil && img.ID == ref.ID || err != nil && !cerrdefs.IsNotFound(err) {
		return img, err
	}
	missing := err
	for _, name := range []string{ref.Reference, st.OwnTag(ref.ID), st.foundTag(ref.ID)} {
		if name == "" {
			continue
		}
		img, err := st.InspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			missing = err
			continue
		}
		if err != nil || name == ref.Reference {
			return img, err
		}
		if same, err := identityOf(img); err != nil || same == ref.Identity || ref.Identity == "" { // deployments created below fsm.Level4 have no identity
			return img, err
		}
	}
	if missing == nil {
		missing = fmt.Errorf("the tag of image %s points to a different image on this Docker engine: %w", ref.ID, cerrdefs.ErrNotFound)
	}
	return image.InspectResponse{}, missing
}

// requireImage is like LookUpImage, but returns errs.ImageMissing if the image is absent or unreadable.
func (st *Store) requireImage(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
	img, err := st.LookUpImage(ctx, ref)
	if cerrdefs.IsNotFound(err) {
		return img, errs.New(errs.ImageMissing, "the Docker engine of node %q does not have the image %s: %w", st.Config.NodeID, ref.ID, err)
	}
	if err != nil {
		return img, err
	}
	return img, checkReadable(img)
}

// checkReadable returns errs.ImageMissing if the engine did not report the image's configuration. With the containerd store, a pull
// skips layers that are already unpacked, and Docker 28.0 to 29.1.1 then omit the configuration. A valid image may have no Config,
// but always has an Os.
func checkReadable(img image.InspectResponse) error {
	if img.Os != "" {
		return nil
	}
	return errs.New(errs.ImageMissing, "Docker does not report the configuration of image %s: %w", img.ID, engine.ErrIncompleteImage).
		WithHint("upgrade Docker to 29.1.2 or later")
}

// clusterTag matches the tags that any cluster on the engine creates, and captures their kind: see names.go.
var clusterTag = regexp.MustCompile(`^kontiki/(app|pulled|own)-[0-9a-z]{1,6}[-:]`)

// Provenance implements engine.Images. It reads only tags and labels that earlier Kontiki versions also wrote.
func (st *Store) Provenance(ctx context.Context, ref fsm.ImageRef) (engine.Provenance, error) {
	img, err := st.requireImage(ctx, ref)
	if err != nil {
		return engine.Provenance{}, err
	}
	return st.provenance(ctx, img)
}

func (st *Store) provenance(ctx context.Context, img image.InspectResponse) (p engine.Provenance, err error) {
	// Tag the image first if it comes from an unfinished pull. Without a Kontiki tag, an image that another project is
	// still pulling would be mistaken for an operator's image.
	if err := st.endPulls(ctx, img); err != nil {
		return p, err
	}
	if img, err = st.InspectImage(ctx, img.ID); err != nil {
		return p, err
	}
	if p.Names, err = st.imageAliases(img); err != nil {
		return p, err
	}
	for _, d := range img.RepoDigests {
		if named, err := engine.ParseImageName(d); err == nil {
			p.Digests = append(p.Digests, named.String())
		}
	}
	var kinds []string
	for _, tag := range img.RepoTags {
		if match := clusterTag.FindStringSubmatch(tag); match != nil {
			kinds = append(kinds, match[1])
		} else {
			p.Tagged = true
		}
	}
	p.Managed = slices.Contains(kinds, "own")
	p.Created, _ = time.Parse(time.RFC3339Nano, img.Created) // the zero value means unknown
	if img.Config == nil || img.Config.Labels[labelBuild] == "" {
		return p, nil
	}
	built, err := st.fromBuild(ctx, img.ID, img.Config.Labels)
	if err != nil || !built {
		return p, err
	}
	if mark := img.Config.Labels[labelBuild]; strings.HasPrefix(mark, st.Config.ClusterID+"/") {
		p.BuiltFor, p.BuiltBy = mark[strings.LastIndex(mark, "/")+1:], img.Config.Labels[daemon.LabelDeployment]
	}
	// An image with an "app" tag is managed too, because another cluster on this engine may have built it.
	p.Managed = p.Managed || p.BuiltFor != "" || slices.Contains(kinds, "app")
	return p, nil
}

// baseImage describes the image that BuildKit resolved a name to. digest is the image's manifest digest, or "" if
// BuildKit found the name in the classic image store; configDigest is the image's ID in that store.
func (st *Store) baseImage(ctx context.Context, named engine.ImageName, digest, configDigest string) (base engine.Image, err error) {
	if digest != "" {
		base.Reference = named.Repository() + "@" + digest
	}
	for _, name := range []string{configDigest, digest, named.String()} {
		if name == "" {
			continue
		}
		img, err := st.InspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			base.ID = img.ID
			base.Provenance, err = st.provenance(ctx, img)
		}
		if clusterTag.MatchString(strings.TrimPrefix(named.String(), "docker.io/")) {
			base.Reference = "" // a local tag, which no registry has
		}
		return base, err
	}
	base.ID = configDigest
	base.Provenance = engine.Provenance{Names: []string{digest}, Managed: true, BuildOnly: true, Resolved: digest != "" && named.Digest() == ""}
	return base, nil
}
