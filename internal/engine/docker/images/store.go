// Package images pulls, builds, saves, loads and removes the images of deployments. Images have no owner, so Kontiki marks its
// own with tags, and never removes a user's image or tag.
package images

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/iofunc"
	"kontiki/internal/base/watchdog"
	"kontiki/internal/engine"
	"kontiki/internal/engine/buildkit"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// Store manages one node's images.
type Store struct {
	*daemon.Client
	Builder *buildkit.Builder // must be closed

	toolbox *toolbox.Toolbox
	naming  chan struct{} // a lock that keeps cleanup from removing a pulled image while it is being tagged for a deployment
}

// New returns a Store that builds with the daemon's BuildKit.
func New(cli *daemon.Client, tb *toolbox.Toolbox) *Store {
	st := &Store{Client: cli, toolbox: tb, naming: make(chan struct{}, 1)}
	st.Builder = buildkit.New(buildkit.Config{
		DataDir: st.Config.DataDir, Owner: st.Config.ClusterID + "/" + st.Config.NodeID, HostPrefix: "build-" + st.ClusterMark(),
		MemoryLimit: st.Config.BuildMemory, CacheLimit: cmp.Or(st.Config.BuildCache, 10<<30), Logger: st.Config.Logger,
		DiskSpace: st.Config.DiskSpace, Dial: st.Upgrade, WrapError: daemon.WrapError, BaseImage: st.baseImage, CopiesLayers: st.CopiesLayers, StartLimiter: st.startLimiter,
		Call: func(ctx context.Context, action string, f func(context.Context) error) error {
			return daemon.CallWithin(ctx, st.Limits.Image, action, f)
		},
	})
	return st
}

// Has reports whether the engine has the image. If the image came from an interrupted pull, Has adds the ownership tag.
func (st *Store) Has(ctx context.Context, ref fsm.ImageRef) (bool, error) {
	img, err := st.LookUpImage(ctx, ref)
	if err != nil {
		return false, daemon.IgnoreNotFound(err)
	}
	return true, cmp.Or(st.endPulls(ctx, img), checkReadable(img))
}

// FindImage returns the image with the given name or ID, or errs.ImageMissing. It also accepts a reference that Kontiki
// has pulled, and the image's ID on the node that it came from.
func (st *Store) FindImage(ctx context.Context, name string) (fsm.ImageRef, error) {
	img, err := st.findImage(ctx, name)
	if err != nil {
		return fsm.ImageRef{}, err
	}
	return refTo(img, "")
}

func (st *Store) findImage(ctx context.Context, ref string) (image.InspectResponse, error) {
	names := []string{ref, st.OwnTag(ref), st.foundTag(ref)}
	if !engine.IsImageID(ref) {
		named, err := engine.ParseImageName(ref)
		if err != nil {
			return image.InspectResponse{}, err
		}
		names = []string{named.String(), st.PulledTag(named)}
		if id := named.ShortID(); id != "" {
			names = append(names, id)
		}
	}
	for _, name := range names {
		img, err := st.InspectImage(ctx, name)
		if err == nil || !cerrdefs.IsNotFound(err) {
			return img, err
		}
	}
	return image.InspectResponse{}, errs.New(errs.ImageMissing, "the Docker engine of node %q does not have the image %s", st.Config.NodeID, ref)
}

// Tag tags the image for the deployment, which keeps it from being removed.
func (st *Store) Tag(ctx context.Context, project, deployment string, ref fsm.ImageRef) error {
	if err := daemon.Acquire(ctx, st.naming); err != nil {
		return err
	}
	defer func() { <-st.naming }()
	img, err := st.LookUpImage(ctx, ref)
	if err != nil {
		return err
	}
	return st.tagImage(ctx, img.ID, st.AppTag(project, deployment))
}

// tagImage tags an image.
func (st *Store) tagImage(ctx context.Context, id, name string) error {
	if err := fault.Point("docker.tag.before"); err != nil {
		return err
	}
	err := st.Call(ctx, "tag image "+id, func(ctx context.Context) error {
		return st.API.ImageTag(ctx, id, name)
	})
	if err != nil {
		return err
	}
	return fault.Point("docker.tag.after")
}

// Save writes the image as docker save does, without tags. If the engine omits part of the image, as the containerd store does for
// layers that a pull has skipped, Save returns engine.ErrIncompleteImage after it has written the archive.
func (st *Store) Save(ctx context.Context, ref fsm.ImageRef, w io.Writer) error {
	img, err := st.requireImage(ctx, ref)
	if err == nil {
		err = st.endPulls(ctx, img)
	}
	if err != nil {
		return err
	}
	id := img.ID
	if err := fault.Point("docker.save.before"); err != nil {
		return err
	}
	var missing string
	var written error // an error from w is not an engine error
	out := iofunc.Writer(func(b []byte) (int, error) {
		n, err := w.Write(b)
		written = cmp.Or(written, err)
		return n, err
	})
	err = st.Transfer(ctx, "save image "+id, img.Size, func(ctx context.Context, dog *watchdog.Watchdog) error {
		r, err := st.API.ImageSave(ctx, []string{id})
		if err != nil {
			return err
		}
		defer r.Close()
		missing, err = missingEntry(bufio.NewReaderSize(io.TeeReader(dog.Reader(r), out), 32<<10))
		return err
	})
	if written != nil {
		return written
	}
	if err != nil {
		return err
	}
	if missing != "" {
		return errs.New(errs.Digest, "Docker on node %q exported image %s without %s: %w", st.Config.NodeID, id, missing, engine.ErrIncompleteImage).
			WithHint("remove the images that share layers with it from that node, then pull or build it again")
	}
	return fault.Point("docker.save.after")
}

// Load reads an archive written by Save, with either image store. If the archive contains a different image, Load
// removes what it added and returns errs.Digest. It also removes an image that the engine cannot unpack or read.
// Load does nothing if the image is already present.
func (st *Store) Load(ctx context.Context, r io.Reader, ref fsm.ImageRef) error {
	before, err := st.imageIDs(ctx)
	if err != nil {
		return err
	}
	// Check for the image only after listing. In the opposite order, an image from a concurrent load could be mistaken
	// for one that was already present.
	there, err := st.Has(ctx, ref)
	if err != nil || there {
		return err
	}
	if err := fault.Point("docker.load.before"); err != nil {
		return err
	}
	loaded, holds, wrong := st.load(ctx, r, ref.Bytes, st.OwnTag(ref.ID))
	if wrong != nil && !errors.Is(wrong, errUnpack) {
		return wrong
	}
	img, err := st.LookUpImage(ctx, ref)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	switch {
	case wrong != nil:
	case err != nil || img.ID != ref.ID && ref.Identity == "" && !slices.Contains(holds, ref.ID):
		wrong = errs.New(errs.Digest, "the archive contains the wrong image: expected %s, got %s", ref.ID, strings.Join(loaded, ", "))
	case img.Os == "":
		wrong = checkReadable(img)
	case len(ref.Platforms) > 1: // the archive has one variant, which would keep the node from pulling its own
		wrong = st.checkPlatform(ctx, daemon.PlatformOf(img.Os, img.Architecture))
	}
	if wrong != nil {
		for _, name := range loaded { // an image that was already present loses only the tag
			if !slices.Contains(before, name) {
				if err := st.RemoveImage(ctx, name); err != nil {
					return err
				}
			}
		}
		return wrong
	}
	st.Flush(ctx)
	if err := fault.Point("docker.load.after"); err != nil {
		return err
	}
	// The engine already had this image under another ID. Remove the ownership tag, so that Kontiki never deletes it.
	if slices.Contains(before, img.ID) {
		if err := st.tagImage(ctx, img.ID, st.foundTag(ref.ID)); err != nil {
			return err
		}
		return st.RemoveImage(ctx, st.OwnTag(ref.ID))
	}
	return st.tagImage(ctx, img.ID, st.OwnTag(ref.ID)) // needed for engines that ignore the tags in the archive
}

// checkPlatform returns an error unless the engine runs images of the given platform, which may be "".
func (st *Store) checkPlatform(ctx context.Context, platform string) error {
	own, err := st.Platform(ctx)
	if err == nil && platform != "" && !(&fsm.ImageRef{Platforms: []string{platform}}).RunsOn(own) {
		return errs.New(errs.ImageMissing, "the archive contains the image for %s, but this node runs %s", platform, own)
	}
	return err
}

// errUnpack means that the containerd store has imported an image that it cannot run. The engine reports that only as text.
var errUnpack = errors.New("cannot unpack the image")

// load sends the archive to the engine with name as its image's tag. It returns what the engine reports as loaded, and
// the image's possible IDs.
func (st *Store) load(ctx context.Context, archive io.Reader, size int64, name string) (loaded, holds []string, err error) {
	r, found, stop := retagArchive(archive, name)
	defer func() { stop(); holds = *found }()
	var failed error // an error from r is not an engine error
	source := iofunc.Reader(func(b []byte) (int, error) {
		n, err := r.Read(b)
		if err != nil && err != io.EOF {
			failed = err
		}
		return n, err
	})
	err = st.Transfer(ctx, "load an image", size, func(ctx context.Context, dog *watchdog.Watchdog) error {
		res, err := st.API.ImageLoad(ctx, dog.Reader(source), client.ImageLoadWithQuiet(true))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		var unpack error
		err = daemon.ReadMessages(dog.Reader(res.Body), func(m daemon.Message) {
			if reason, ok := strings.CutPrefix(strings.TrimSpace(m.Stream), "Error unpacking image "); ok {
				unpack = fmt.Errorf("%w %s", errUnpack, reason)
			}
			for _, prefix := range []string{"Loaded image ID: ", "Loaded image: "} {
				if name, ok := strings.CutPrefix(strings.TrimSpace(m.Stream), prefix); ok {
					loaded = append(loaded, name)
				}
			}
		})
		return cmp.Or(unpack, err)
	})
	if failed != nil {
		err = failed
	}
	return loaded, nil, err
}

// imageIDs returns the IDs of the engine's images.
func (st *Store) imageIDs(ctx context.Context) ([]string, error) {
	images, err := st.ListImages(ctx, image.ListOptions{})
	var ids []string
	for _, img := range images {
		ids = append(ids, img.ID)
	}
	return ids, err
}

// Volumes returns the paths that an image declares with VOLUME. It returns errs.ImageMissing if the image is absent.
func (st *Store) Volumes(ctx context.Context, ref fsm.ImageRef) ([]string, error) {
	img, err := st.requireImage(ctx, ref)
	if errors.Is(err, engine.ErrIncompleteImage) {
		return st.containerVolumes(ctx, img.ID, err)
	}
	if err != nil || img.Config == nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(img.Config.Volumes)), nil
}

// containerVolumes reads an image's VOLUME paths from one of its containers, so that the container can be removed without losing
// their data. It returns unreadable if the node has no such container.
func (st *Store) containerVolumes(ctx context.Context, id string, unreadable error) ([]string, error) {
	all, err := st.ProjectContainers(ctx)
	i := slices.IndexFunc(all, func(c container.Summary) bool { return c.ImageID == id })
	if err != nil || i < 0 {
		return nil, cmp.Or(err, unreadable)
	}
	c, err := st.InspectContainer(ctx, all[i].ID)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(c.Config.Volumes)), nil
}

// ImageOf returns the deployment's image.
func (st *Store) ImageOf(ctx context.Context, d *fsm.Deployment) (image.InspectResponse, error) {
	if d.Artifact == nil || d.Artifact.Image == nil || d.Artifact.Image.ID == "" {
		return image.InspectResponse{}, errs.New(errs.Internal, "deployment %s of project %q has no image", d.ID, d.Project)
	}
	return st.requireImage(ctx, *d.Artifact.Image)
}

// KeepImage tags the image for the deployment, unless it already has that tag.
func (st *Store) KeepImage(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	if slices.Contains(img.RepoTags, st.AppTag(d.Project, d.ID)) {
		return nil
	}
	was, err := st.supersededBuild(ctx, d)
	if err != nil {
		return err
	}
	if err := st.Tag(ctx, d.Project, d.ID, fsm.ImageRef{ID: img.ID}); err != nil || was == "" {
		return err
	}
	return st.RemoveImage(ctx, was)
}

// supersededBuild returns the image that this node built for the deployment before the build was reassigned to another
// node, or "". The caller must look it up before it moves the deployment's tag to the new builder's image; afterwards
// the old image could not be found and removed.
func (st *Store) supersededBuild(ctx context.Context, d *fsm.Deployment) (string, error) {
	if d.Source.Type == fsm.SourceImage || d.RollbackOf != "" || d.Builder == st.Config.NodeID {
		return "", nil
	}
	tag := st.AppTag(d.Project, d.ID)
	was, err := st.InspectImage(ctx, tag)
	switch {
	case cerrdefs.IsNotFound(err):
		return "", nil
	case err != nil:
		return "", err
	case slices.Equal(was.RepoTags, []string{tag}) && len(was.RepoDigests) == 0:
		return was.ID, nil
	}
	return "", nil
}
