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

// Engines keep images in one of two stores, which call them by different things. In the older one an image's ID is the digest of its
// configuration, and RepoDigests has the names that a registry gives it by. In containerd's, the default since Docker 29, the ID is
// the digest of a manifest or of an index of those, and RepoDigests has one entry for each repository that the image has a name in,
// whether a registry knows it or not. So an image is known to the cluster by its identity, which is the same in both.

// identityOf stands for what a container of the image gets: its files, in layers, and its configuration. It leaves out what only one
// store keeps, and when and how the image was made.
func identityOf(img image.InspectResponse) (string, error) {
	parts := []any{platformOf(img.Os, img.Architecture), filled(img.RootFS.Layers)}
	if c := img.Config; c != nil {
		parts = append(parts, filled(c.Entrypoint), filled(c.Cmd), filled(c.Env), c.WorkingDir, c.User, slices.Sorted(maps.Keys(c.ExposedPorts)),
			slices.Sorted(maps.Keys(c.Volumes)), pairs(c.Labels), c.StopSignal)
		if h := c.Healthcheck; h != nil && len(h.Test) > 0 {
			parts = append(parts, h.Test, h.Interval, h.Timeout, h.StartPeriod, h.Retries)
		}
	}
	text, err := json.Marshal(parts)
	if err != nil {
		return "", fmt.Errorf("encode the identity of image %s: %w", img.ID, err)
	}
	sum := sha256.Sum256(text)
	return "sha256:" + hex.EncodeToString(sum[:]), nil
}

// filled makes no difference between no list and an empty one, as stores do not agree on which an image has.
func filled(list []string) []string { return append([]string{}, list...) }

func pairs(set map[string]string) []string {
	list := []string{}
	for k, v := range set {
		list = append(list, k+"="+v)
	}
	slices.Sort(list)
	return list
}

// platformOf is what an image runs on, such as linux/amd64; "" when the image does not tell. Some builders write what uname says.
func platformOf(os, architecture string) string {
	if os == "" || architecture == "" || os == "unknown" { // which is said of what is no image, such as where one comes from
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

// ownNames leaves an image the names that somebody gave it, or pulled it by. In containerd's store RepoTags may have digests among
// them, and RepoDigests has one for each repository with a tag.
func ownNames(id string, tags, digests []string) (named, pulled []string) {
	if !slices.ContainsFunc(digests, func(d string) bool { return strings.HasSuffix(d, "@"+id) }) {
		return tags, digests // the older store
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

// knownBy gives everything that a deployment's image may be called by when it is this one: see fsm.ImageRef.Is. Of the ID that it has in
// the cluster our names have the beginning.
func (e *Engine) knownBy(img image.InspectResponse) ([]string, error) {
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

// imageBy finds the image that the cluster knows as ref on this engine, whatever the engine calls it: by its ID, by the digest that
// its registry gives it, which stands for what suits this machine, or by the name that it was loaded under. Not there is an error
// that cerrdefs.IsNotFound knows.
func (e *Engine) imageBy(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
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
		if same, err := identityOf(img); err != nil || same == ref.Identity || ref.Identity == "" { // a deployment made below fsm.Level4 has none
			return img, err
		}
	}
	if missing == nil {
		missing = fmt.Errorf("on this engine the name of image %s belongs to another image: %w", ref.ID, cerrdefs.ErrNotFound)
	}
	return image.InspectResponse{}, missing
}

// needImage is imageBy for an image that has to be here: errs.ImageMissing.
func (e *Engine) needImage(ctx context.Context, ref fsm.ImageRef) (image.InspectResponse, error) {
	img, err := e.imageBy(ctx, ref)
	if cerrdefs.IsNotFound(err) {
		return img, errs.New(errs.ImageMissing, "the engine of node %q does not have the image %s: %w", e.cfg.NodeID, ref.ID, err)
	}
	return img, err
}
