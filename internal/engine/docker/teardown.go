package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/container"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/inventory"
)

// OwnedResources lists this node's containers, in any state, and its volumes.
func (e *Engine) OwnedResources(ctx context.Context) (inventory.Belongings, error) {
	var out inventory.Belongings
	containers, err := e.OwnedContainers(ctx)
	if err != nil {
		return out, err
	}
	routing, err := e.NetworkContainers(ctx)
	if err != nil {
		return out, err
	}
	watchdogs, err := e.ContainersOf(ctx, daemon.Part{Role: daemon.RoleWatchdog})
	if err != nil {
		return out, err
	}
	for _, c := range slices.Concat(containers, routing, watchdogs) {
		out.Containers = append(out.Containers, inventory.Belonging{ID: c.ID, Name: daemon.NameOf(c), Project: c.Labels[daemon.LabelProject], Created: strconv.FormatInt(c.Created, 10)})
	}
	out.Volumes, err = e.OwnedVolumes(ctx)
	return out, err
}

// TakeDown stops and removes the given containers if this node owns them, each with its own stop timeout. It continues
// after a failure and returns the names of the removed containers. Named volumes are kept.
func (e *Engine) TakeDown(ctx context.Context, which []inventory.Belonging) (gone []string, err error) {
	all, err := e.OwnedContainers(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(c container.Summary) bool { return !includes(which, c) })
	failed := make([]error, len(all))
	kept := make([][]string, len(all))
	daemon.Concurrently(len(all), 8, func(i int) { kept[i], failed[i] = e.takeDown(ctx, all[i]) })
	for i, c := range all {
		if failed[i] != nil {
			err = errors.Join(err, fmt.Errorf("failed to remove container %s: %w", daemon.NameOf(c), failed[i]))
		} else if len(kept[i]) > 0 {
			e.Config.Logger.Warn("keeping a stopped container, because it has databases or uploads outside its volumes", "engine", e.Host(),
				"project", c.Labels[daemon.LabelProject], "container", daemon.NameOf(c), "paths", kept[i][:min(len(kept[i]), 10)],
				"next", "extract them from the output of docker export, and then remove the container with docker rm")
		} else {
			gone = append(gone, daemon.NameOf(c))
		}
	}
	for _, takeDown := range []func(context.Context, []inventory.Belonging) ([]string, error){e.takeDownWatchdog, e.takeDownNetwork} {
		if err == nil {
			var helpers []string
			helpers, err = takeDown(ctx, which)
			gone = append(gone, helpers...)
		}
	}
	e.DropOldImages(ctx)
	slices.Sort(gone)
	return gone, err
}

// takeDown removes a container, or returns the paths of the data for which it was kept.
func (e *Engine) takeDown(ctx context.Context, listed container.Summary) (kept []string, err error) {
	c, err := e.InspectContainer(ctx, listed.ID)
	if err != nil {
		return nil, daemon.IgnoreNotFound(err)
	}
	p := daemon.Part{Role: c.Config.Labels[daemon.LabelRole], Project: c.Config.Labels[daemon.LabelProject], Deployment: c.Config.Labels[daemon.LabelDeployment]}
	if err := e.Unpause(ctx, p, []container.InspectResponse{c}); err != nil {
		return nil, err
	}
	if e.Config.KeepData && p.Role == daemon.RoleApp && !fsm.IsPreviewName(p.Project) {
		if kept, err := e.StopAndFindData(ctx, c.ID, e.StopTimeout(c)); len(kept) > 0 || err != nil {
			return kept, err
		}
	}
	if err := e.RemoveContainer(ctx, p, c.ID, e.StopTimeout(c)); err != nil {
		return nil, err
	}
	if p.Role == daemon.RoleStatic {
		e.DropServerImage(ctx, c.Image)
	}
	return nil, e.RemoveFiles(ctx, p)
}

func includes(which []inventory.Belonging, c container.Summary) bool {
	return slices.ContainsFunc(which, func(b inventory.Belonging) bool { return b.ID == c.ID })
}

// takeDownWatchdog removes the watchdog if the given list includes it, and returns the names of the removed containers.
func (e *Engine) takeDownWatchdog(ctx context.Context, which []inventory.Belonging) ([]string, error) {
	return e.RemoveWatchdogs(ctx, func(c container.Summary) bool { return includes(which, c) })
}

// takeDownNetwork removes the project network if the given list includes one of the network containers, and returns the
// names of the removed containers.
func (e *Engine) takeDownNetwork(ctx context.Context, which []inventory.Belonging) (gone []string, err error) {
	all, err := e.NetworkContainers(ctx)
	if err != nil || !slices.ContainsFunc(all, func(c container.Summary) bool { return includes(which, c) }) {
		return nil, err
	}
	if err := e.RemoveNetwork(ctx); err != nil {
		return nil, err
	}
	for _, c := range all {
		gone = append(gone, daemon.NameOf(c))
	}
	return gone, nil
}

// ListOwned lists this node's objects in the engine: containers by their labels, images by their deployment tags (once
// per project), and unused build leftovers. The caller must compare them with the cluster state to find out which of
// them are orphans. Images may be omitted: inspecting thousands can exceed the caller's timeout on a working engine.
func (e *Engine) ListOwned(ctx context.Context) ([]inventory.Zombie, error) {
	var out []inventory.Zombie
	for _, kind := range []struct {
		p    daemon.Part
		kind inventory.ZombieKind
	}{{daemon.App("", ""), inventory.ZombieContainer}, {daemon.Server(""), inventory.ZombieServer}} {
		listed, err := e.ContainersOf(ctx, kind.p)
		if err != nil {
			return nil, err
		}
		for _, c := range listed {
			out = append(out, inventory.Zombie{Kind: kind.kind, ID: c.ID, Project: c.Labels[daemon.LabelProject], Deployment: c.Labels[daemon.LabelDeployment]})
		}
	}
	for _, more := range []func(context.Context) ([]inventory.Zombie, error){e.TaggedImages, e.BuildLeftovers} {
		found, err := more(ctx)
		if err != nil {
			e.Config.Logger.Warn("cannot finish the search for orphaned images", "error", err)
			return append(out, found...), nil
		}
		out = append(out, found...)
	}
	return out, nil
}

// RemoveZombie removes a container listed by ListOwned, with the given grace period, or a project's build leftovers. It
// checks the labels again, and returns errs.Conflict for an object of another node, cluster, project or deployment. A
// missing object is not an error.
func (e *Engine) RemoveZombie(ctx context.Context, s inventory.Zombie, grace time.Duration) error {
	switch s.Kind {
	case inventory.ZombieContainer:
		return e.removeZombieContainer(ctx, daemon.Part{Role: daemon.RoleApp, Project: s.Project, Deployment: s.Deployment}, s.ID, grace)
	case inventory.ZombieServer:
		return e.removeZombieContainer(ctx, daemon.Server(s.Project), s.ID, e.Limits.Grace)
	case inventory.ZombieBuild:
		return e.RemoveLeftovers(ctx, s.Project)
	}
	return errs.New(errs.Invalid, "cannot remove an object of kind %q from the Docker engine", s.Kind)
}

func (e *Engine) removeZombieContainer(ctx context.Context, p daemon.Part, id string, grace time.Duration) error {
	unlock, err := e.Lock(ctx, p)
	if err != nil {
		return err
	}
	defer unlock()
	c, err := e.InspectContainer(ctx, id)
	if err != nil {
		return daemon.IgnoreNotFound(err)
	}
	if c.ID != id || p.Role == daemon.RoleApp && p.Deployment == "" || !e.Owns(c.Config.Labels, c.Image, p) {
		return errs.New(errs.Conflict, "container %s was not removed: its Docker labels do not match %s on this node", id, p)
	}
	if grace == engine.OwnGrace {
		grace = e.StopTimeout(c)
	}
	if err := e.RemoveContainer(ctx, p, id, grace); err != nil {
		return err
	}
	e.InvalidateEndpoint(p)
	return e.RemoveFiles(ctx, p)
}
