package docker

import (
	"context"
	"io"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// inspectImage inspects an image by name or ID. If it is absent, the error satisfies cerrdefs.IsNotFound.
func (e *Engine) inspectImage(ctx context.Context, name string) (img image.InspectResponse, err error) {
	err = e.call(ctx, "inspect image "+name, func(ctx context.Context) (err error) {
		img, err = e.api.ImageInspect(ctx, name)
		return err
	})
	img.RepoTags, img.RepoDigests = ownNames(img.ID, img.RepoTags, img.RepoDigests)
	return img, err
}

// Has reports whether the engine has the image. If the image came from an interrupted pull, Has adds the ownership tag.
func (e *Engine) Has(ctx context.Context, ref fsm.ImageRef) (bool, error) {
	img, err := e.lookUpImage(ctx, ref)
	if err != nil {
		return false, ignoreNotFound(err)
	}
	return true, e.endPulls(ctx, img)
}

// FindImage returns the image with the given name or ID, or errs.ImageMissing. It also accepts a reference that Kontiki
// has pulled, and the image's ID on the node that it came from.
func (e *Engine) FindImage(ctx context.Context, name string) (fsm.ImageRef, error) {
	img, err := e.findImage(ctx, name)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	return refTo(img, "")
}

func (e *Engine) findImage(ctx context.Context, ref string) (image.InspectResponse, error) {
	names := []string{ref, e.ownTag(ref), e.foundTag(ref)}
	if !engine.IsImageID(ref) {
		named, err := engine.ParseImageName(ref)
		if err != nil {
			return image.InspectResponse{}, err
		}
		names = []string{named.String(), e.pulledTag(named)}
		if id := named.ShortID(); id != "" {
			names = append(names, id)
		}
	}
	for _, name := range names {
		img, err := e.inspectImage(ctx, name)
		if err == nil || !cerrdefs.IsNotFound(err) {
			return img, err
		}
	}
	return image.InspectResponse{}, errs.New(errs.ImageMissing, "the Docker engine of node %q does not have the image %s", e.cfg.NodeID, ref)
}

// Tag tags the image for the deployment, which keeps it from being removed.
func (e *Engine) Tag(ctx context.Context, project, deployment string, ref fsm.ImageRef) error {
	if err := acquire(ctx, e.naming); err != nil {
		return err
	}
	defer func() { <-e.naming }()
	img, err := e.lookUpImage(ctx, ref)
	if err != nil {
		return err
	}
	return e.tagImage(ctx, img.ID, e.appTag(project, deployment))
}

// tagImage tags an image.
func (e *Engine) tagImage(ctx context.Context, id, name string) error {
	if err := fault.Point("docker.tag.before"); err != nil {
		return err
	}
	err := e.call(ctx, "tag image "+id, func(ctx context.Context) error {
		return e.api.ImageTag(ctx, id, name)
	})
	if err != nil {
		return err
	}
	return fault.Point("docker.tag.after")
}

// Save writes the image as docker save does, without tags.
func (e *Engine) Save(ctx context.Context, ref fsm.ImageRef, w io.Writer) error {
	img, err := e.requireImage(ctx, ref)
	if err == nil {
		err = e.endPulls(ctx, img)
	}
	if err != nil {
		return err
	}
	id := img.ID
	if err := fault.Point("docker.save.before"); err != nil {
		return err
	}
	var written error // an error from w is not an engine error
	err = e.transfer(ctx, "save image "+id, func(ctx context.Context, dog *engine.Watchdog) error {
		r, err := e.api.ImageSave(ctx, []string{id})
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(writerFunc(func(b []byte) (int, error) {
			n, err := w.Write(b)
			written = err
			return n, err
		}), dog.Reader(r))
		return err
	})
	if written != nil {
		return written
	}
	if err != nil {
		return err
	}
	return fault.Point("docker.save.after")
}

// Load reads an archive written by Save, with either image store. If the archive contains a different image, Load
// removes what it added and returns errs.Digest. Load does nothing if the image is already present.
func (e *Engine) Load(ctx context.Context, r io.Reader, ref fsm.ImageRef) error {
	before, err := e.imageIDs(ctx)
	if err != nil {
		return err
	}
	// Check for the image only after listing. In the opposite order, an image from a concurrent load could be mistaken
	// for one that was already present.
	there, err := e.Has(ctx, ref)
	if err != nil || there {
		return err
	}
	if err := fault.Point("docker.load.before"); err != nil {
		return err
	}
	loaded, holds, err := e.load(ctx, r, e.ownTag(ref.ID))
	if err != nil {
		return err
	}
	img, err := e.lookUpImage(ctx, ref)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	if err != nil || img.ID != ref.ID && ref.Identity == "" && !slices.Contains(holds, ref.ID) {
		for _, name := range loaded { // an image that was already present loses only the tag
			if !slices.Contains(before, name) {
				if err := e.removeImage(ctx, name); err != nil {
					return err
				}
			}
		}
		return errs.New(errs.Digest, "the archive contains the wrong image: expected %s, got %s", ref.ID, strings.Join(loaded, ", "))
	}
	if err := fault.Point("docker.load.after"); err != nil {
		return err
	}
	// The engine already had this image under another ID. Remove the ownership tag, so that Kontiki never deletes it.
	if slices.Contains(before, img.ID) {
		if err := e.tagImage(ctx, img.ID, e.foundTag(ref.ID)); err != nil {
			return err
		}
		return e.removeImage(ctx, e.ownTag(ref.ID))
	}
	return e.tagImage(ctx, img.ID, e.ownTag(ref.ID)) // needed for engines that ignore the tags in the archive
}

// load sends the archive to the engine with name as its image's tag. It returns what the engine reports as loaded, and
// the image's possible IDs.
func (e *Engine) load(ctx context.Context, archive io.Reader, name string) (loaded, holds []string, err error) {
	r, found, stop := retagArchive(archive, name)
	defer func() { stop(); holds = *found }()
	var failed error // an error from r is not an engine error
	source := readFunc(func(b []byte) (int, error) {
		n, err := r.Read(b)
		if err != nil && err != io.EOF {
			failed = err
		}
		return n, err
	})
	err = e.transfer(ctx, "load an image", func(ctx context.Context, dog *engine.Watchdog) error {
		res, err := e.api.ImageLoad(ctx, dog.Reader(source), client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		return messages(dog.Reader(res.Body), func(m message) {
			for _, prefix := range []string{"Loaded image ID: ", "Loaded image: "} {
				if name, ok := strings.CutPrefix(strings.TrimSpace(m.Stream), prefix); ok {
					loaded = append(loaded, name)
				}
			}
		})
	})
	if failed != nil {
		err = failed
	}
	return loaded, nil, err
}

// imageIDs returns the IDs of the engine's images.
func (e *Engine) imageIDs(ctx context.Context) ([]string, error) {
	images, err := e.listImages(ctx, image.ListOptions{})
	var ids []string
	for _, img := range images {
		ids = append(ids, img.ID)
	}
	return ids, err
}

func (e *Engine) listImages(ctx context.Context, opts image.ListOptions) (images []image.Summary, err error) {
	err = e.call(ctx, "list images", func(ctx context.Context) (err error) {
		return retryOnRemoval(func() error {
			images, err = e.api.ImageList(ctx, opts)
			return err
		})
	})
	for i := range images {
		img := &images[i]
		img.RepoTags, img.RepoDigests = ownNames(img.ID, img.RepoTags, img.RepoDigests)
	}
	return images, err
}

// retryOnRemoval retries a call that failed because another image was removed concurrently. With the containerd image
// store, the engine then fails to find manifests and layers that it has just looked up.
func retryOnRemoval(f func() error) (err error) {
	for range 5 {
		if err = f(); err == nil || !strings.Contains(err.Error(), "content digest") && !strings.Contains(err.Error(), "parent snapshot") {
			return err
		}
	}
	return err
}
