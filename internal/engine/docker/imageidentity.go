package docker

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

// Docker has two image stores, which identify images differently. In the classic store, an image's ID is the digest of
// its configuration, and RepoDigests lists its registry digests. In the containerd store, the default since Docker 29,
// the ID is the digest of a manifest or index, and RepoDigests has an entry for every repository that the image is
// tagged in, whether or not a registry has it. The cluster therefore uses an identity that is the same in both stores.

// identityOf hashes what a container gets from the image: its layers and its configuration. It excludes fields that
// only one store keeps, and when and how the image was built.
func identityOf(img image.InspectResponse) (string, error) {
	parts := []any{platformOf(img.Os, img.Architecture), nonNil(img.RootFS.Layers)}
	if c := img.Config; c != nil {
		parts = append(parts, nonNil(c.Entrypoint), nonNil(c.Cmd), nonNil(c.Env), c.WorkingDir, c.User, slices.Sorted(maps.Keys(c.ExposedPorts)),
			slices.Sorted(maps.Keys(c.Volumes)), pairs(c.Labels), c.StopSignal)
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

// pairs returns the entries as sorted name=value pairs.
func pairs(set map[string]string) []string {
	list := []string{}
	for k, v := range set {
		list = append(list, k+"="+v)
	}
	slices.Sort(list)
	return list
}

// platformOf returns a normalized platform such as linux/amd64, or "" if it is unknown. Some builders use the names
// from uname.
func platformOf(os, architecture string) string {
	if os == "" || architecture == "" || os == "unknown" { // "unknown" marks an entry that is not an image, such as an attestation
		return ""
	}
	switch architecture {
	case "x86_64", "x86-64":
		architecture = "amd64"
	case "aarch64":
		architecture = "arm64"
	}
	return os + "/" + architecture
}

// ownNames returns the tags that an image was given and the digests that it was pulled by. The containerd store also
// lists digests in RepoTags, and a digest for every tagged repository in RepoDigests.
func ownNames(id string, tags, digests []string) (named, pulled []string) {
	if !slices.ContainsFunc(digests, func(d string) bool { return strings.HasSuffix(d, "@"+id) }) {
		return tags, digests // the classic store
	}
	repositories := map[string]bool{}
	for _, tag := range tags {
		if !strings.Contains(tag, "@") {
			named = append(named, tag)
			repositories[repositoryOf(tag)] = true
		}
	}
	for _, digest := range digests {
		if !repositories[repositoryOf(digest)] && !slices.Contains(pulled, digest) {
			pulled = append(pulled, digest)
		}
	}
	return named, pulled
}

func repositoryOf(name string) string {
	named, err := engine.ParseImageName(name)
	if err != nil {
		return name
	}
	return named.Repository()
}

// imageAliases returns all names under which a deployment may refer to this image; see fsm.ImageRef.Is. Kontiki's tags
// contain only the start of the image's cluster-wide ID, so the names derived from them are ID prefixes.
func (e *Engine) imageAliases(img image.InspectResponse) ([]string, error) {
	same, err := identityOf(img)
	names := []string{img.ID, same}
	for _, tag := range img.RepoTags {
		if _, hash, _ := strings.Cut(tag, ":"); tag == e.ownTag(hash) || tag == e.foundTag(hash) {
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

// lookUpImage finds the image ref on this engine: by its ID, by its registry digest (which selects this machine's
// platform), or by the tag that it was loaded under. If it is absent, the error satisfies cerrdefs.IsNotFound.
func (e *Engine) lookUpImage(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
	img, err := e.inspectImage(ctx, ref.ID)
	if err == nil && img.ID == ref.ID || err != nil && !cerrdefs.IsNotFound(err) {
		return img, err
	}
	missing := err
	for _, name := range []string{ref.Reference, e.ownTag(ref.ID), e.foundTag(ref.ID)} {
		if name == "" {
			continue
		}
		img, err := e.inspectImage(ctx, name)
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

// requireImage is like lookUpImage, but returns errs.ImageMissing if the image is absent.
func (e *Engine) requireImage(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
	img, err := e.lookUpImage(ctx, ref)
	if cerrdefs.IsNotFound(err) {
		return img, errs.New(errs.ImageMissing, "the Docker engine of node %q does not have the image %s: %w", e.cfg.NodeID, ref.ID, err)
	}
	return img, err
}
