package docker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/image"

	"kontiki/internal/base/fault"
)

// SweepBuilds removes the images without a name that this node's builds have left, such as one whose deployment was built anew,
// and the steps that versions before BuildKit kept. Builds under way in this process are left alone. What a build that was cut off
// has left in BuildKit's cache counts from then on.
func (e *Engine) SweepBuilds(ctx context.Context) error {
	if err := e.removeStepContainers(ctx); err != nil { // before the images that they are of
		return err
	}
	images, err := e.dangling(ctx, "")
	if err != nil {
		return err
	}
	var projects []string
	for _, img := range images {
		if project := strings.TrimPrefix(img.Labels[labelBuild], e.buildMark("")); !slices.Contains(projects, project) {
			projects = append(projects, project)
		}
	}
	for _, p := range projects {
		if err := e.ifIdle(p, func() error { return e.removeStages(ctx, p) }); err != nil {
			return err
		}
	}
	return e.noteCache(ctx)
}

// removeStepContainers removes the containers in which versions before BuildKit ran steps, and that were left when such a version was
// killed. What somebody makes from an image that was built here has its labels too: how it runs tells whether it was a step.
func (e *Engine) removeStepContainers(ctx context.Context) error {
	var listed []container.Summary
	err := call(ctx, e.limits.call, "list the steps of builds", func(ctx context.Context) (err error) {
		listed, err = e.api.ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("label", labelBuild),
			filters.Arg("status", "created"), filters.Arg("status", "exited"), filters.Arg("status", "dead"))})
		return err
	})
	for _, l := range listed {
		if !strings.HasPrefix(l.Labels[labelBuild], e.buildMark("")) || l.Labels[labelManaged] != "" && !copied(l.Labels, l.ImageID) {
			continue // an application's may be many
		}
		c, err := e.inspect(ctx, l.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		if h := c.HostConfig; h == nil || h.LogConfig.Type != "none" || h.CPUPeriod != buildPeriod || h.CPUQuota <= 0 {
			continue
		}
		err = call(ctx, e.limits.call, "remove the step "+l.ID, func(ctx context.Context) error {
			return e.api.ContainerRemove(ctx, l.ID, container.RemoveOptions{RemoveVolumes: true})
		})
		if err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) { // it goes at this moment, or runs again
			return err
		}
	}
	return err
}

// ifIdle runs f unless the project is being built, and keeps builds from beginning meanwhile.
func (e *Engine) ifIdle(project string, f func() error) error {
	p := part{role: roleBuild, project: project}
	t, err := e.tracked(p)
	if err != nil {
		return err
	}
	select {
	case t.work <- struct{}{}:
		defer t.release()
		if !e.current(p, t) {
			return e.ifIdle(project, f) // a build has ended meanwhile
		}
		defer e.drop(p, t)
		return f()
	default:
		return nil
	}
}

// sweepStages removes what builds have left once the project has no image any more.
func (e *Engine) sweepStages(ctx context.Context, project string) error {
	images, err := e.listImages(ctx, image.ListOptions{Filters: filters.NewArgs(filters.Arg("reference", e.appRepository(project)))})
	if err != nil || len(images) > 0 {
		return err
	}
	return e.ifIdle(project, func() error { return errors.Join(e.removeStages(ctx, project), e.dropCache(ctx, project)) })
}

// removeStages removes the project's nameless images that nothing was built on, then those of which that is true then, and so on.
func (e *Engine) removeStages(ctx context.Context, project string) error {
	var tried []string
	for {
		images, err := e.dangling(ctx, project)
		if err != nil {
			return err
		}
		progress := false
		for _, img := range images {
			if slices.Contains(tried, img.ID) {
				continue
			}
			tried = append(tried, img.ID)
			gone, err := e.removeStage(ctx, img.ID)
			if err != nil {
				return err
			}
			progress = progress || gone
		}
		if !progress {
			return nil
		}
	}
}

// removeStage removes one image and nothing it was built on, and reports whether it is gone. That it is needed is no error.
func (e *Engine) removeStage(ctx context.Context, id string) (gone bool, err error) {
	if err := fault.Point("docker.sweep.before"); err != nil {
		return false, err
	}
	err = call(ctx, e.limits.call, "remove image "+id, func(ctx context.Context) error {
		_, err := e.api.ImageRemove(ctx, id, image.RemoveOptions{})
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

// tidying is how often pulls that were cut off are looked after.
const tidying = 5 * time.Second

// Tidy removes what builds have left that were cut off, and settles such pulls now and then, until ctx ends.
func (e *Engine) Tidy(ctx context.Context, needed func(names []string) bool) {
	if err := e.SweepBuilds(ctx); err != nil && ctx.Err() == nil {
		e.cfg.Logger.Warn("the remains of interrupted builds cannot be removed", "error", err)
	}
	tick := time.NewTicker(tidying)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := e.settlePulls(ctx, pullsEnd, needed); err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("images of interrupted pulls cannot be cleaned up", "error", err)
		}
	}
}
