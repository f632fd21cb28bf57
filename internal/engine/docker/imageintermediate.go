package docker

import (
	"context"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/engine"
)

// dangling returns the dangling images from this node's builds of the project, or of all projects if it is "".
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

// isStep reports whether one of this node's builds created the image. The labels alone do not prove that, because
// derived images inherit them, so isStep also checks that the image's last instruction set them.
func (e *Engine) isStep(ctx context.Context, id string, labels map[string]string) (bool, error) {
	if !strings.HasPrefix(labels[labelBuild], e.buildMark("")) {
		return false, nil
	}
	return e.fromBuild(ctx, id, labels)
}

// fromBuild reports whether an image that has labelBuild got it from a build, rather than from its parent image.
func (e *Engine) fromBuild(ctx context.Context, id string, labels map[string]string) (bool, error) {
	if labels[labelDeployment] == "" {
		return true, nil // an intermediate image
	}
	history, err := e.history(ctx, id)
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	return len(history) > 0 && strings.Contains(history[0].CreatedBy, "LABEL kontiki."), err
}

// history returns an image's build instructions, newest first. Each instruction includes the ID of the image that it
// produced, if the engine has that image.
func (e *Engine) history(ctx context.Context, name string) ([]image.HistoryResponseItem, error) {
	return query(ctx, e, "read the history of image "+name, func(ctx context.Context) ([]image.HistoryResponseItem, error) { return e.api.ImageHistory(ctx, name) })
}

// removeSteps removes the intermediate images in the history of an untagged image, as long as this node built them and
// they are unused and untagged. The base image is kept: it may belong to a user, and be untagged only because its tag
// has moved to a newer image.
func (e *Engine) removeSteps(ctx context.Context, history []image.HistoryResponseItem) error {
	for _, h := range history[min(1, len(history)):] {
		if !engine.IsImageID(h.ID) {
			return nil // built elsewhere and not on this engine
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
