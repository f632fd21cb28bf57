package daemon

import (
	"context"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// InspectImage inspects an image by name or ID. If it is absent, the error satisfies cerrdefs.IsNotFound.
func (cli *Client) InspectImage(ctx context.Context, name string) (img image.InspectResponse, err error) {
	err = cli.Call(ctx, "inspect image "+name, func(ctx context.Context) (err error) {
		img, err = cli.API.ImageInspect(ctx, name)
		return err
	})
	img.RepoTags, img.RepoDigests = ownNames(img.ID, img.RepoTags, img.RepoDigests)
	return img, err
}

// ListImages lists the images that match opts, with the same names in both image stores.
func (cli *Client) ListImages(ctx context.Context, opts image.ListOptions) (images []image.Summary, err error) {
	err = cli.Call(ctx, "list images", func(ctx context.Context) (err error) {
		return RetryOnRemoval(func() error {
			images, err = cli.API.ImageList(ctx, opts)
			return err
		})
	})
	for i := range images {
		img := &images[i]
		img.RepoTags, img.RepoDigests = ownNames(img.ID, img.RepoTags, img.RepoDigests)
	}
	return images, err
}

// RetryOnRemoval retries a call that failed because another image was removed concurrently. With the containerd image
// store, the engine then fails to find manifests and layers that it has just looked up.
func RetryOnRemoval(f func() error) (err error) {
	for range 5 {
		if err = f(); err == nil || !strings.Contains(err.Error(), "content digest") && !strings.Contains(err.Error(), "parent snapshot") {
			return err
		}
	}
	return err
}

// DeleteImage removes one image, but not its parents, and reports whether it is gone. An image in use is not an error.
func (cli *Client) DeleteImage(ctx context.Context, id string) (gone bool, err error) {
	if err := fault.Point("docker.sweep.before"); err != nil {
		return false, err
	}
	err = cli.Call(ctx, "remove image "+id, func(ctx context.Context) error {
		_, err := cli.API.ImageRemove(ctx, id, image.RemoveOptions{})
		return err
	})
	if cerrdefs.IsConflict(err) {
		return false, nil
	}
	if cerrdefs.IsNotFound(err) {
		err = nil
	}
	return err == nil, err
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

// PlatformOf returns a normalized platform such as linux/amd64, or "" if it is unknown. Some builders use the names
// from uname.
func PlatformOf(os, architecture string) string {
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
