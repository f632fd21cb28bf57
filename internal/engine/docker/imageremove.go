package docker

import (
	"context"
	"fmt"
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

// RemoveImages removes the image of a deployment, when Kontiki built, pulled or loaded it and nothing else uses it, and
// the names it was given. With keep, asked with all that it may be known by, the image stays for another deployment. An image of the machine's
// users keeps at least one name. That something else uses an image is no error, except a container of this node's own,
// which is about to go: errs.Unavailable then. A deployment without an ID stands for all of its project. Absent is success.
func (e *Engine) RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error {
	if d.ID == "" {
		return e.removeProjectImages(ctx, d.Project, keep)
	}
	names := []string{e.appTag(d.Project, d.ID)}
	if d.Artifact != nil && d.Artifact.Image != nil {
		img, err := e.imageBy(ctx, *d.Artifact.Image)
		if err != nil && !cerrdefs.IsNotFound(err) {
			return err
		}
		if err == nil {
			names = append(names, img.ID)
		}
	} else if d.Source.Image != nil { // cut off between the pull and its report
		if named, err := engine.ParseImageName(d.Source.Image.Reference); err == nil {
			names = append(names, e.pulledTag(named))
			begun, err := e.cutOff(named)
			if err != nil {
				return fmt.Errorf("look for pulls of %s: %w", named, err)
			}
			names = append(names, begun...)
		}
	}
	for _, name := range names {
		img, err := e.inspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			if err = e.endPulls(ctx, img); err == nil {
				img, err = e.inspectImage(ctx, img.ID) // with the name that it may have got
			}
		}
		var known []string
		if err == nil {
			known, err = e.knownBy(img)
		}
		switch {
		case err != nil:
			return err
		case keep(known):
			err = e.unname(ctx, d, img)
		default:
			err = e.letGo(ctx, d, img)
		}
		if err != nil {
			return err
		}
	}
	return e.sweepStages(ctx, d.Project)
}

// removeProjectImages does what RemoveImages does for every deployment of a project that is no more: what the engine has
// under the project's own names goes, but for what keep, asked with all that an image may be known by, says that another deployment needs.
func (e *Engine) removeProjectImages(ctx context.Context, project string, keep func(names []string) bool) error {
	if err := fsm.CheckName("project", project); err != nil {
		return err
	}
	listed, err := e.listImages(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", e.appRepository(project)))})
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
			known, err = e.knownBy(img)
		}
		if err == nil && !keep(known) {
			err = e.letGo(ctx, &fsm.Deployment{Project: project}, img)
		}
		if err != nil {
			return err
		}
	}
	return e.sweepStages(ctx, project)
}

// unname takes the deployment's name from an image that stays, unless it is the last one.
func (e *Engine) unname(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	tag := e.appTag(d.Project, d.ID)
	if !slices.Contains(img.RepoTags, tag) || len(img.RepoTags) < 2 {
		return nil
	}
	return e.removeImage(ctx, tag)
}

// letGo removes our names of an image that no deployment needs, the one that tells that it is ours as the last, and with
// them the image unless it has other names.
func (e *Engine) letGo(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	made := e.made(img)
	var ours, own, others []string
	for _, tag := range img.RepoTags {
		switch {
		case !e.ours(tag):
			others = append(others, tag)
		case e.isOwn(tag):
			own = append(own, tag)
		default:
			ours = append(ours, tag)
		}
	}
	if !made && len(others) == 0 && len(img.RepoDigests) == 0 && len(ours) > 0 {
		e.cfg.Logger.Info("an image is kept: it is not Kontiki's and has no other name", "project", d.Project, "deployment", d.ID, "image", img.ID)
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

// inUse reports whether a container of the cluster has an image that no deployment needs here. One of this node's is an
// error: it has not been removed yet, such as that of another project that is deleted at the same time, and once the names
// are gone nobody would come back for the image. One of another node on the same engine is that node's affair.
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

// containersOf gives the containers, of those that args let pass, that were made from the image or from one built on it.
func (e *Engine) containersOf(ctx context.Context, id string, args filters.Args) (found []container.Summary, err error) {
	args.Add("ancestor", id)
	err = call(ctx, e.limits.call, "look for containers of image "+id, func(ctx context.Context) (err error) {
		found, err = e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: args})
		return err
	})
	return found, err
}

// made reports whether Kontiki built the image or brought it here.
func (e *Engine) made(img image.InspectResponse) bool {
	return slices.ContainsFunc(img.RepoTags, e.isOwn) ||
		img.Config != nil && img.Config.Labels[labelSource] != "" && img.Config.Labels[labelCluster] == e.cfg.ClusterID
}

// removeImage removes a name, and with the last one the image and the steps it was built in. When a container or another image
// needs it, it stays; one that is gone is success.
func (e *Engine) removeImage(ctx context.Context, name string) error {
	if err := fault.Point("docker.untag.before"); err != nil {
		return err
	}
	history, err := e.history(ctx, name)
	if err == nil {
		err = call(ctx, e.limits.call, "remove image "+name, func(ctx context.Context) error {
			_, err := e.api.ImageRemove(ctx, name, image.RemoveOptions{})
			return err
		})
	}
	if err == nil {
		err = e.removeSteps(ctx, history)
	}
	switch {
	case cerrdefs.IsConflict(err):
		e.cfg.Logger.Info("an image is kept: it is in use", "image", name, "node", e.cfg.NodeID, "reason", err)
	case err != nil && !cerrdefs.IsNotFound(err):
		return err
	}
	return fault.Point("docker.untag.after")
}
