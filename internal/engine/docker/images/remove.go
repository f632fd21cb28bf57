package images

import (
	"cmp"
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
	"kontiki/internal/engine/docker/daemon"
	"kontiki/inventory"
)

// RemoveImages removes a deployment's tags. It also removes the image if Kontiki built, pulled or loaded it and nothing
// else uses it. It calls keep with all names of the image, and keeps the image if keep returns true. A user's image
// always keeps at least one tag. If one of this node's containers uses the image and is about to be removed,
// RemoveImages returns errs.Unavailable; any other use of the image is not an error. If d has no ID, RemoveImages
// applies to all deployments of d's project. A missing image is not an error.
func (st *Store) RemoveImages(ctx context.Context, d *fsm.Deployment, keep func(names []string) bool) error {
	if d.ID == "" {
		return st.removeProjectImages(ctx, d.Project, keep)
	}
	names := []string{st.AppTag(d.Project, d.ID)}
	if d.Artifact != nil && d.Artifact.Image != nil {
		img, err := st.LookUpImage(ctx, *d.Artifact.Image)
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
			names = append(names, st.PulledTag(named))
			begun, err := st.unfinishedPulls()
			if err != nil {
				return err
			}
			names = append(names, slices.DeleteFunc(begun, func(exact string) bool { return !strings.HasPrefix(exact, named.Repository()+"@") })...)
		}
	}
	for _, name := range names {
		img, err := st.InspectImage(ctx, name)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			if err = st.endPulls(ctx, img); err == nil {
				img, err = st.InspectImage(ctx, img.ID) // endPulls may have added a tag
			}
		}
		var known []string
		if err == nil {
			known, err = st.imageAliases(img)
		}
		switch {
		case err != nil:
			return err
		case keep(known):
			err = st.untag(ctx, d, img)
		default:
			err = st.releaseImage(ctx, d, img)
		}
		if err != nil {
			return err
		}
	}
	return st.sweepStages(ctx, d.Project)
}

// removeProjectImages is RemoveImages for all deployments of a deleted project. It removes the images with the
// project's tags, except those for which keep returns true.
func (st *Store) removeProjectImages(ctx context.Context, project string, keep func(names []string) bool) error {
	if err := fsm.CheckProjectName(project); err != nil {
		return err
	}
	listed, err := st.projectImages(ctx, project)
	if err != nil {
		return err
	}
	for _, l := range listed {
		img, err := st.InspectImage(ctx, l.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		var known []string
		if err == nil {
			known, err = st.imageAliases(img)
		}
		if err == nil && !keep(known) {
			err = st.releaseImage(ctx, &fsm.Deployment{Project: project}, img)
		}
		if err != nil {
			return err
		}
	}
	return st.sweepStages(ctx, project)
}

// untag removes the deployment's tag from an image that is kept, unless it is the last tag.
func (st *Store) untag(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	tag := st.AppTag(d.Project, d.ID)
	if !slices.Contains(img.RepoTags, tag) || len(img.RepoTags) < 2 {
		return nil
	}
	return st.RemoveImage(ctx, tag)
}

// releaseImage removes Kontiki's tags from an image that no deployment needs, and removes the ownership tag last. The
// engine then deletes the image, unless the image has other tags.
func (st *Store) releaseImage(ctx context.Context, d *fsm.Deployment, img image.InspectResponse) error {
	made := st.isManagedImage(img)
	var ours, own, others []string
	for _, tag := range img.RepoTags {
		switch {
		case !st.OwnsTag(tag):
			others = append(others, tag)
		case st.isOwn(tag):
			own = append(own, tag)
		default:
			ours = append(ours, tag)
		}
	}
	if !made && len(others) == 0 && len(img.RepoDigests) == 0 && len(ours) > 0 {
		st.Config.Logger.Info("image tag not removed: it is the only tag of an image that Kontiki does not manage", "project", d.Project, "deployment", d.ID, "image", img.ID)
		ours = ours[1:]
	}
	if made && len(others) == 0 {
		if busy, err := st.inUse(ctx, img.ID); busy || err != nil {
			return err
		}
		ours = append(ours, img.RepoDigests...)
	}
	for _, name := range append(ours, own...) {
		if err := st.RemoveImage(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// inUse reports whether a container of this cluster still uses an image that is about to be removed. If the container
// belongs to another node on the same engine, that node removes the image later. If it belongs to this node, it is
// awaiting removal (perhaps its project was deleted at the same time), and inUse returns an error so that the caller
// retries. Removing the tags now would leave an image that is never cleaned up.
func (st *Store) inUse(ctx context.Context, id string) (bool, error) {
	found, err := st.containersOf(ctx, id, daemon.Labelled(map[string]string{daemon.LabelCluster: st.Config.ClusterID, daemon.LabelManaged: "true"}))
	found = slices.DeleteFunc(found, func(c container.Summary) bool { return daemon.Copied(c.Labels, c.ImageID) })
	for _, c := range found {
		if c.Labels[daemon.LabelNode] == st.Config.NodeID {
			return true, errs.New(errs.Unavailable, "the image %s is in use by a container that is being removed: %s", id, strings.Join(c.Names, " "))
		}
	}
	return len(found) > 0, err
}

// containersOf returns the containers that match args and were created from the image or a descendant of it.
func (st *Store) containersOf(ctx context.Context, id string, args filters.Args) ([]container.Summary, error) {
	args.Add("ancestor", id)
	return st.ListContainers(ctx, "containers of image "+id, container.ListOptions{All: true, Filters: args})
}

// isManagedImage reports whether Kontiki built, pulled or loaded the image.
func (st *Store) isManagedImage(img image.InspectResponse) bool {
	return slices.ContainsFunc(img.RepoTags, st.isOwn) ||
		img.Config != nil && img.Config.Labels[labelSource] != "" && img.Config.Labels[daemon.LabelCluster] == st.Config.ClusterID
}

// RemoveImage removes a tag. If it is the image's last tag, the image and its intermediate images are removed too. An
// image that a container or another image needs is kept. A missing image is not an error.
func (st *Store) RemoveImage(ctx context.Context, name string) error {
	if err := fault.Point("docker.untag.before"); err != nil {
		return err
	}
	history, err := st.history(ctx, name)
	if daemon.IgnoreNotFound(err) == nil { // an incomplete image may have no history
		err = st.Call(ctx, "remove image "+name, func(ctx context.Context) error {
			_, err := st.API.ImageRemove(ctx, name, image.RemoveOptions{})
			return err
		})
	}
	if err == nil {
		err = st.removeSteps(ctx, history)
	}
	switch {
	case cerrdefs.IsConflict(err):
		st.Config.Logger.Info("keeping an image that is in use", "image", name, "reason", err)
	case err != nil && !cerrdefs.IsNotFound(err):
		return err
	}
	return fault.Point("docker.untag.after")
}

// TaggedImages returns the images that are tagged for this cluster's deployments. After an error, it returns those found so far.
func (st *Store) TaggedImages(ctx context.Context) ([]inventory.Zombie, error) {
	images, err := st.projectImages(ctx, "*")
	if err != nil {
		return nil, err
	}
	slices.SortFunc(images, func(a, b image.Summary) int { return cmp.Compare(a.Created, b.Created) }) // orphans tend to be old
	var out []inventory.Zombie
	for _, img := range images {
		if len(img.RepoTags) == 1 && len(img.RepoDigests) == 0 && img.Labels[daemon.LabelCluster] != st.Config.ClusterID {
			continue // not an orphan: removing Kontiki's tag, the only one left, would delete a user's image
		}
		var projects []string
		for _, tag := range img.RepoTags {
			repository, _, _ := strings.Cut(tag, ":")
			if project, ours := strings.CutPrefix(repository, st.appRepository("")); ours && fsm.CheckProjectName(project) == nil {
				projects = append(projects, project)
			}
		}
		slices.Sort(projects)
		var known []string
		full, err := st.InspectImage(ctx, img.ID)
		if err == nil {
			known, err = st.imageAliases(full)
		}
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return out, err
		}
		for _, project := range slices.Compact(projects) {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieImage, ID: img.ID, Project: project, Also: known[1:]})
		}
	}
	return out, nil
}

// BuildLeftovers returns the build leftovers of projects that are not being built. Leftovers are omitted while a
// container uses them, and while the project has a tagged image, because they serve as its build cache.
func (st *Store) BuildLeftovers(ctx context.Context) ([]inventory.Zombie, error) {
	images, err := st.Dangling(ctx, "")
	if err != nil {
		return nil, err
	}
	var out []inventory.Zombie
	kept := map[string]bool{}
	for _, img := range images {
		project := strings.TrimPrefix(img.Labels[labelBuild], st.BuildMark(""))
		idle := false
		_ = st.ifIdle(project, func() error { idle = true; return nil }) // fails only for an invalid project name
		if !idle {
			continue
		}
		if _, known := kept[project]; !known {
			named, err := st.projectImages(ctx, project)
			if err != nil {
				return nil, err
			}
			kept[project] = len(named) > 0
		}
		if kept[project] {
			continue
		}
		using, err := st.containersOf(ctx, img.ID, filters.NewArgs())
		if err != nil {
			return nil, err
		}
		if len(using) == 0 {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieBuild, ID: img.ID, Project: project})
		}
	}
	return out, nil
}
