package docker

import (
	"context"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
)

// dangling gives the images without a name that this node's builds have made and that nothing was built on: those of the
// project, or with "" of all.
func (e *Engine) dangling(ctx context.Context, project string) ([]image.Summary, error) {
	args := filters.NewArgs(filters.Arg("label", labelBuild), filters.Arg("dangling", "true"))
	images, err := e.listImages(ctx, image.ListOptions{Filters: args})
	var found []image.Summary
	for _, img := range images {
		if project != "" && img.Labels[labelBuild] != e.buildMark(project) {
			continue
		}
		made, err := e.isStep(ctx, img.ID, img.Labels)
		if err != nil {
			return nil, err
		}
		if made {
			found = append(found, img)
		}
	}
	return found, err
}

// isStep reports whether a build of this node's made the image, which has these labels. What others commit from an application
// that was built here, or build on its image, has them too: there it was not the last instruction that set them.
func (e *Engine) isStep(ctx context.Context, id string, labels map[string]string) (bool, error) {
	if !strings.HasPrefix(labels[labelBuild], e.buildMark("")) {
		return false, nil
	}
	return e.fromBuild(ctx, id, labels)
}

// fromBuild reports whether an image that has labelBuild got it from a build, rather than from its parent image.
func (e *Engine) fromBuild(ctx context.Context, id string, labels map[string]string) (bool, error) {
	if labels[labelDeployment] == "" {
		return true, nil // it is no result
	}
	history, err := e.history(ctx, id)
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	return len(history) > 0 && strings.Contains(history[0].CreatedBy, "LABEL kontiki."), err
}

// history gives what made an image, the last instruction first, each with the image it made if the engine has that.
func (e *Engine) history(ctx context.Context, name string) (history []image.HistoryResponseItem, err error) {
	err = call(ctx, e.limits.call, "read the history of image "+name, func(ctx context.Context) (err error) {
		history, err = e.api.ImageHistory(ctx, name)
		return err
	})
	return history, err
}

// removeSteps removes the images that one with this history was built on, which has lost a name: those that builds of this
// node's made, up to one that is needed or has a name. What the first of them began with stays: it may be somebody's own base
// image, whose name a newer one has got.
func (e *Engine) removeSteps(ctx context.Context, history []image.HistoryResponseItem) error {
	for _, h := range history[min(1, len(history)):] {
		if !engine.IsImageID(h.ID) {
			return nil // it was made elsewhere, and this engine does not have it
		}
		img, err := e.inspectImage(ctx, h.ID)
		if cerrdefs.IsNotFound(err) {
			return nil
		}
		if err != nil || img.Config == nil || len(img.RepoTags)+len(img.RepoDigests) > 0 {
			return err
		}
		if made, err := e.isStep(ctx, h.ID, img.Config.Labels); err != nil || !made {
			return err
		}
		if gone, err := e.removeStage(ctx, h.ID); err != nil || !gone {
			return err
		}
	}
	return nil
}
