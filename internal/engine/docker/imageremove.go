package docker

import (
	"context"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// RemoveImages removes a deployment's tags. It also removes the image if Kontiki built, pulled or loaded it and nothing
// else uses it. It calls keep with all names of the image, and keeps the image if keep returns true. A user's image
// always keeps at least one tag. If one of this node's containers uses the image and is about to be removed,
// RemoveImages returns errs.Unavailable; any other use of the image is not an error. If d has no ID, RemoveImages
// applies to all deployments of d's project. A missing image is not an error.
func (e *Engine) RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error {
	if d.ID == "" {
		return e.removeProjectImages(ctx, d.Project, keep)
	}
	names := []string{e.appTag(d.Project, d.ID)}
	if d.Artifact != nil && d.Artifact.Image != nil {
		img, err := e.lookUpImage(ctx, *d.Artifact.Image)
		if err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
		if err == nil {
			names = append(names, img.ID)
		}
	} else if d.Source.Image != nil {
		// There is no artifact, but the image may have been pulled: the deployment may have been interrupted before it
		// reported the pull.
		if named, err := engine.ParseImageName(d.Source.Image.Reference); err == nil {
			names = append(names, e.pulledTag(named))
			begun, err := e.unfinishedPulls()
			if err != nil {
				return err
			}
			names = append(names, slices.DeleteFunc(begun, func(exact string) bool { return !strings.HasPrefix(exact, named.Repository()+"@") })...)
		}
	}
	for _, name := range names {
		img, err := e.inspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			if err = e.endPulls(ctx, img); err == nil {
				img, err = e.inspectImage(ctx, img.ID) // endPulls may have added a tag
			}
		}
		var known []string
		if err == nil {
			known, err = e.imageAliases(img)
		}
		switch {
		case err != nil:
			return err
		case keep(known):
			err = e.untag(ctx, d, img)
		default:
			err = e.releaseImage(ctx, d, img)
		}
		if err != nil {
			return err
		}
	}
	return e.sweepStages(ctx, d.Project)
}

// removeProjectImages is RemoveImages for all deployments of a deleted project. It removes the images with the
// project's tags, except those for which keep returns true.
func (e *Engine) removeProjectImages(ctx context.Context, project string, keep func(names []string) bool) error {
	if err := fsm.CheckProjectName(project); err != nil {
		return err
	}
	listed, err := e.projectImages(ctx, project)
	if err != nil {
		return err
	}
	for _, l := range listed {
		img, err := e.inspectImage(ctx, l.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		var known []string
		if err == nil {
			known, err = e.imageAliases(img)
		}
		if err == nil && !keep(known) {
			err = e.releaseImage(ctx, &fsm.Deployment{Project: project}, img)
		}
		if err != nil {
			return err
		}
	}
	return e.sweepStages(ctx, project)
}

// untag removes the deployment's tag from an image that is kept, unless it is the last tag.
func (e *Engine) untag(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	tag := e.appTag(d.Project, d.ID)
	if !slices.Contains(img.RepoTags, tag) || len(img.RepoTags) < 2 {
		return nil
	}
	return e.removeImage(ctx, tag)
}

// releaseImage removes Kontiki's tags from an image that no deployment needs, and removes the ownership tag last. The
// engine then deletes the image, unless the image has other tags.
func (e *Engine) releaseImage(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	made := e.isManagedImage(img)
	var ours, own, others []string
	for _, tag := range img.RepoTags {
		switch {
		case !e.ownsTag(tag):
			others = append(others, tag)
		case e.isOwn(tag):
			own = append(own, tag)
		default:
			ours = append(ours, tag)
		}
	}
	if !made && len(others) == 0 && len(img.RepoDigests) == 0 && len(ours) > 0 {
		e.cfg.Logger.Info("image tag not removed: it is the only tag of an image that Kontiki does not manage", "project", d.Project, "deployment", d.ID, "image", img.ID)
		ours = ours[1:]
	}
	if made && len(others) == 0 {
		if busy, err := e.inUse(ctx, img.ID); busy || err != nil {
			return err
		}
		ours = append(ours, img.RepoDigests...)
	}
	for _, name := range append(ours, own...) {
		if err := e.removeImage(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// inUse reports whether a container of this cluster still uses an image that is about to be removed. If the container
// belongs to another node on the same engine, that node removes the image later. If it belongs to this node, it is
// awaiting removal (perhaps its project was deleted at the same time), and inUse returns an error so that the caller
// retries. Removing the tags now would leave an image that is never cleaned up.
func (e *Engine) inUse(ctx context.Context, id string) (bool, error) {
	found, err := e.containersOf(ctx, id, labelled(map[string]string{labelCluster: e.cfg.ClusterID, labelManaged: "true"}))
	found = slices.DeleteFunc(found, func(c container.Summary) bool { return copied(c.Labels, c.ImageID) })
	for _, c := range found {
		if c.Labels[labelNode] == e.cfg.NodeID {
			return true, errs.New(errs.Unavailable, "the image %s is in use by a container that is being removed: %s", id, strings.Join(c.Names, " "))
		}
	}
	return len(found) > 0, err
}

// containersOf returns the containers that match args and were created from the image or a descendant of it.
func (e *Engine) containersOf(ctx context.Context, id string, args filters.Args) ([]container.Summary, error) {
	args.Add("ancestor", id)
	return e.listContainers(ctx, "containers of image "+id, container.ListOptions{All: true, Filters: args})
}

// isManagedImage reports whether Kontiki built, pulled or loaded the image.
func (e *Engine) isManagedImage(img image.InspectResponse) bool {
	return slices.ContainsFunc(img.RepoTags, e.isOwn) ||
		img.Config != nil && img.Config.Labels[labelSource] != "" && img.Config.Labels[labelCluster] == e.cfg.ClusterID
}

// removeImage removes a tag. If it is the image's last tag, the image and its intermediate images are removed too. An
// image that a container or another image needs is kept. A missing image is not an error.
func (e *Engine) removeImage(ctx context.Context, name string) error {
	if err := fault.Point("docker.untag.before"); err != nil {
		return err
	}
	history, err := e.history(ctx, name)
	if err == nil {
		err = e.call(ctx, "remove image "+name, func(ctx context.Context) error {
			_, err := e.api.ImageRemove(ctx, name, image.RemoveOptions{})
			return err
		})
	}
	if err == nil {
		err = e.removeSteps(ctx, history)
	}
	switch {
	case cerrdefs.IsConflict(err):
		e.cfg.Logger.Info("keeping an image that is in use", "image", name, "reason", err)
	case err != nil && !cerrdefs.IsNotFound(err):
		return err
	}
	return fault.Point("docker.untag.after")
}
