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

// SweepBuilds removes the dangling images of this node's builds, such as those of rebuilt deployments, and the
// intermediate images of Kontiki versions that did not use BuildKit. It skips builds that are running in this process.
// It also records the cache entries of interrupted builds.
func (e *Engine) SweepBuilds(ctx context.Context) error {
	if err := e.removeStepContainers(ctx); err != nil { // containers must be removed before their images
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
		if err := e.removeLeftovers(ctx, p); err != nil {
			return err
		}
	}
	return e.builder.TrimCache(ctx)
}

// removeStepContainers removes the build step containers left behind when an older Kontiki version, which did not use
// BuildKit, was killed. Containers that users create from a built image have the same labels, so steps are recognized
// by their host configuration.
func (e *Engine) removeStepContainers(ctx context.Context) error {
	listed, err := e.listContainers(ctx, "build step containers", container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("label", labelBuild),
		filters.Arg("status", "created"), filters.Arg("status", "exited"), filters.Arg("status", "dead"))})
	for _, l := range listed {
		if !strings.HasPrefix(l.Labels[labelBuild], e.buildMark("")) || l.Labels[labelManaged] != "" && !copied(l.Labels, l.ImageID) {
			continue // skip other containers without inspecting them, because there may be many
		}
		c, err := e.inspect(ctx, l.ID)
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		if h := c.HostConfig; h == nil || h.LogConfig.Type != "none" || h.CPUPeriod != legacyStepPeriod || h.CPUQuota <= 0 {
			continue
		}
		err = e.call(ctx, "remove build step container "+l.ID, func(ctx context.Context) error {
			return e.api.ContainerRemove(ctx, l.ID, container.RemoveOptions{RemoveVolumes: true})
		})
		if err != nil && !cerrdefs.IsNotFound(err) && !cerrdefs.IsConflict(err) { // a conflict means that it is being removed or is running again
			return err
		}
	}
	return err
}

// ifIdle runs f unless the project is being built, and blocks new builds meanwhile.
func (e *Engine) ifIdle(project string, f func() error) error {
	return e.ifUnlocked(part{role: roleBuild, project: project}, f)
}

// removeLeftovers removes the project's dangling images, unless it is being built.
func (e *Engine) removeLeftovers(ctx context.Context, project string) error {
	return e.ifIdle(project, func() error { return e.removeStages(ctx, project) })
}

// sweepStages removes a project's build leftovers once the project has no tagged image.
func (e *Engine) sweepStages(ctx context.Context, project string) error {
	images, err := e.projectImages(ctx, project)
	if err != nil || len(images) > 0 {
		return err
	}
	return e.ifIdle(project, func() error { return errors.Join(e.removeStages(ctx, project), e.builder.DropCache(ctx, project)) })
}

// removeStages removes the project's dangling images repeatedly, until no more can be removed.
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

// removeStage removes one image, but not its parents, and reports whether it is gone. An image in use is not an error.
func (e *Engine) removeStage(ctx context.Context, id string) (gone bool, err error) {
	if err := fault.Point("docker.sweep.before"); err != nil {
		return false, err
	}
	err = e.call(ctx, "remove image "+id, func(ctx context.Context) error {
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

// pullCleanupInterval is the interval for cleaning up interrupted pulls.
const pullCleanupInterval = 5 * time.Second

// CollectGarbage removes the leftovers of interrupted builds, then periodically cleans up interrupted pulls until ctx is done.
func (e *Engine) CollectGarbage(ctx context.Context, needed func(names []string) bool) {
	if err := e.SweepBuilds(ctx); err != nil && ctx.Err() == nil {
		e.cfg.Logger.Warn("cannot clean up interrupted builds", "error", err)
	}
	tick := time.NewTicker(pullCleanupInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := e.cleanUpPulls(ctx, pullsEnd, needed); err != nil && ctx.Err() == nil {
			e.cfg.Logger.Warn("cannot clean up interrupted pulls", "error", err)
		}
	}
}

// legacyStepPeriod is the CPU quota period, in microseconds, of step containers from before BuildKit.
const legacyStepPeriod = 100_000
