package docker

import (
	"context"
	"slices"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// ListOwned lists this node's objects in the engine: containers by their labels, images by their deployment tags (once
// per project), and unused build leftovers. The caller must compare them with the cluster state to find out which of
// them are orphans.
func (e *Engine) ListOwned(ctx context.Context) ([]inventory.Zombie, error) {
	var out []inventory.Zombie
	for _, kind := range []struct {
		p    part
		kind inventory.ZombieKind
	}{{application("", ""), inventory.ZombieContainer}, {server(""), inventory.ZombieServer}} {
		listed, err := e.list(ctx, kind.p)
		if err != nil {
			return nil, err
		}
		for _, c := range listed {
			out = append(out, inventory.Zombie{Kind: kind.kind, ID: c.ID, Project: c.Labels[labelProject], Deployment: c.Labels[labelDeployment]})
		}
	}
	for _, more := range []func(context.Context) ([]inventory.Zombie, error){e.namedImages, e.buildLeftovers} {
		found, err := more(ctx)
		if err != nil {
			return nil, err
		}
		out = append(out, found...)
	}
	return out, nil
}

// namedImages returns the images that are tagged for this cluster's deployments.
func (e *Engine) namedImages(ctx context.Context) ([]inventory.Zombie, error) {
	images, err := e.projectImages(ctx, "*")
	if err != nil {
		return nil, err
	}
	var out []inventory.Zombie
	for _, img := range images {
		if len(img.RepoTags) == 1 && len(img.RepoDigests) == 0 && img.Labels[labelCluster] != e.cfg.ClusterID {
			continue // not an orphan: removing Kontiki's tag, the only one left, would delete a user's image
		}
		var projects []string
		for _, tag := range img.RepoTags {
			repository, _, _ := strings.Cut(tag, ":")
			if project, ours := strings.CutPrefix(repository, e.appRepository("")); ours && fsm.CheckProjectName(project) == nil {
				projects = append(projects, project)
			}
		}
		slices.Sort(projects)
		var known []string
		full, err := e.inspectImage(ctx, img.ID)
		if err == nil {
			known, err = e.imageAliases(full)
		}
		if cerrdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, project := range slices.Compact(projects) {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieImage, ID: img.ID, Project: project, Also: known[1:]})
		}
	}
	return out, nil
}

// buildLeftovers returns the build leftovers of projects that are not being built. Leftovers are omitted while a
// container uses them, and while the project has a tagged image, because they serve as its build cache.
func (e *Engine) buildLeftovers(ctx context.Context) ([]inventory.Zombie, error) {
	images, err := e.dangling(ctx, "")
	if err != nil {
		return nil, err
	}
	var out []inventory.Zombie
	kept := map[string]bool{}
	for _, img := range images {
		project := strings.TrimPrefix(img.Labels[labelBuild], e.buildMark(""))
		idle := false
		_ = e.ifIdle(project, func() error { idle = true; return nil }) // fails only for an invalid project name
		if !idle {
			continue
		}
		if _, known := kept[project]; !known {
			named, err := e.projectImages(ctx, project)
			if err != nil {
				return nil, err
			}
			kept[project] = len(named) > 0
		}
		if kept[project] {
			continue
		}
		using, err := e.containersOf(ctx, img.ID, filters.NewArgs())
		if err != nil {
			return nil, err
		}
		if len(using) == 0 {
			out = append(out, inventory.Zombie{Kind: inventory.ZombieBuild, ID: img.ID, Project: project})
		}
	}
	return out, nil
}

// RemoveZombie removes a container listed by ListOwned, with the given grace period, or a project's build leftovers. It
// checks the labels again, and returns errs.Conflict for an object of another node, cluster, project or deployment. A
// missing object is not an error.
func (e *Engine) RemoveZombie(ctx context.Context, s inventory.Zombie, grace time.Duration) error {
	switch s.Kind {
	case inventory.ZombieContainer:
		return e.removeZombieContainer(ctx, part{role: roleApp, project: s.Project, deployment: s.Deployment}, s.ID, grace)
	case inventory.ZombieServer:
		return e.removeZombieContainer(ctx, server(s.Project), s.ID, e.limits.grace)
	case inventory.ZombieBuild:
		return e.removeLeftovers(ctx, s.Project)
	}
	return errs.New(errs.Invalid, "cannot remove an object of kind %q from the Docker engine", s.Kind)
}

func (e *Engine) removeZombieContainer(ctx context.Context, p part, id string, grace time.Duration) error {
	unlock, err := e.lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := e.inspect(ctx, id)
	if err != nil {
		return ignoreNotFound(err)
	}
	if c.ID != id || p.role == roleApp && p.deployment == "" || !e.owned(c.Config.Labels, c.Image, p) {
		return errs.New(errs.Conflict, "container %s was not removed: its Docker labels do not match %s on this node", id, p)
	}
	if err := e.remove(ctx, p, id, grace); err != nil {
		return err
	}
	e.invalidateEndpoint(p)
	return e.removeFiles(ctx, p)
}
