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

// inspectImage looks at an image by name or ID; not there is an error that cerrdefs.IsNotFound knows.
func (e *Engine) inspectImage(ctx context.Context, name string) (img image.InspectResponse, err error) {
	err = call(ctx, e.limits.call, "look for image "+name, func(ctx context.Context) (err error) {
		img, err = e.api.ImageInspect(ctx, name)
		return err
	})
	img.RepoTags, img.RepoDigests = ownNames(img.ID, img.RepoTags, img.RepoDigests)
	return img, err
}

// Has reports whether the engine has the image. One that a pull brought which was cut off just then is Kontiki's from now on.
func (e *Engine) Has(ctx context.Context, ref fsm.ImageRef) (bool, error) {
	img, err := e.imageBy(ctx, ref)
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, e.endPulls(ctx, img)
}

// FindImage gives the image that this engine has under a name or ID: errs.ImageMissing when it has none. A name that Kontiki has
// pulled counts too, and the ID that an image had where it came from.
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
	return image.InspectResponse{}, errs.New(errs.ImageMissing, "the engine of node %q does not have the image %s", e.cfg.NodeID, ref)
}

// Tag gives the image the name by which the deployment keeps it.
func (e *Engine) Tag(ctx context.Context, project, deployment string, ref fsm.ImageRef) error {
	if err := acquire(ctx, e.naming); err != nil {
		return err
	}
	defer func() { <-e.naming }()
	img, err := e.imageBy(ctx, ref)
	if err != nil {
		return err
	}
	return e.nameImage(ctx, img.ID, e.appTag(project, deployment))
}

// nameImage gives an image a name.
func (e *Engine) nameImage(ctx context.Context, id, name string) error {
	if err := fault.Point("docker.tag.before"); err != nil {
		return err
	}
	err := call(ctx, e.limits.call, "name image "+id, func(ctx context.Context) error {
		return e.api.ImageTag(ctx, id, name)
	})
	if err != nil {
		return err
	}
	return fault.Point("docker.tag.after")
}

// Save writes the image as docker save does, without any of its names.
func (e *Engine) Save(ctx context.Context, ref fsm.ImageRef, w io.Writer) error {
	img, err := e.needImage(ctx, ref)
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
	var written error // what w says is no failure of the engine's
	err = e.transfer(ctx, "save image "+id, func(ctx context.Context, dog *watchdog) error {
		r, err := e.api.ImageSave(ctx, []string{id})
		if err != nil {
			return err
		}
		defer r.Close()
		_, err = io.Copy(writeFunc(func(b []byte) (int, error) {
			n, err := w.Write(b)
			written = err
			return n, err
		}), dog.reader(r))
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

type writeFunc func([]byte) (int, error)

func (f writeFunc) Write(b []byte) (int, error) { return f(b) }

// Load reads what Save wrote, on an engine of whichever store. When the image is not in it, it is errs.Digest, and what was in it is
// removed unless it was here before. An image that is here already is not read again.
func (e *Engine) Load(ctx context.Context, r io.Reader, ref fsm.ImageRef) error {
	before, err := e.imageIDs(ctx)
	if err != nil {
		return err
	}
	there, err := e.Has(ctx, ref) // after the list: another load of it may end just now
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
	img, err := e.imageBy(ctx, ref)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	if err != nil || img.ID != ref.ID && ref.Identity == "" && !slices.Contains(holds, ref.ID) {
		wrong := errs.New(errs.Digest, "the archive does not contain the image %s, but %s", ref.ID, strings.Join(loaded, ", "))
		if err := e.unload(ctx, loaded, before); err != nil {
			return err
		}
		return wrong
	}
	if err := fault.Point("docker.load.after"); err != nil {
		return err
	}
	if slices.Contains(before, img.ID) { // under another ID it was here already, and is not ours to remove
		if err := e.nameImage(ctx, img.ID, e.foundTag(ref.ID)); err != nil {
			return err
		}
		return e.removeImage(ctx, e.ownTag(ref.ID))
	}
	return e.nameImage(ctx, img.ID, e.ownTag(ref.ID)) // an engine that does not read names from the archive has not given it
}

// load gives the archive to the engine with that name for its image. It gives what the engine says it took, and what the image may be
// called by engines.
func (e *Engine) load(ctx context.Context, archive io.Reader, name string) (loaded, holds []string, err error) {
	r, found, stop := renamed(archive, name)
	defer func() { stop(); holds = *found }()
	var failed error // what r says is no failure of the engine's
	source := readFunc(func(b []byte) (int, error) {
		n, err := r.Read(b)
		if err != nil && err != io.EOF {
			failed = err
		}
		return n, err
	})
	err = e.transfer(ctx, "load an image", func(ctx context.Context, dog *watchdog) error {
		res, err := e.api.ImageLoad(ctx, dog.reader(source), client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		return messages(dog.reader(res.Body), func(m message) {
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

// unload removes what was loaded by mistake, by name or ID. What was here before loses the name only.
func (e *Engine) unload(ctx context.Context, loaded, before []string) error {
	for _, name := range loaded {
		if slices.Contains(before, name) {
			continue
		}
		if err := e.removeImage(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// imageIDs gives the images the engine has.
func (e *Engine) imageIDs(ctx context.Context) ([]string, error) {
	images, err := e.listImages(ctx, image.ListOptions{})
	var ids []string
	for _, img := range images {
		ids = append(ids, img.ID)
	}
	return ids, err
}

func (e *Engine) listImages(ctx context.Context, opts image.ListOptions) (images []image.Summary, err error) {
	err = call(ctx, e.limits.call, "list the images", func(ctx context.Context) (err error) {
		return despiteRemovals(func() error {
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

// despiteRemovals makes a call again when another image was removed meanwhile. An engine that keeps images in containerd then misses
// manifests and layers that it has just looked up.
func despiteRemovals(f func() error) (err error) {
	for range 5 {
		if err = f(); err == nil || !strings.Contains(err.Error(), "content digest") && !strings.Contains(err.Error(), "parent snapshot") {
			return err
		}
	}
	return err
}
