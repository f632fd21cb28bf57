package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"

	"kontiki/inventory"
)

// Host returns the engine's address, with the default resolved.
func (e *Engine) Host() string { return e.api.DaemonHost() }

// HostOf returns the address that an Engine with this Config.Host would use.
func HostOf(host string) (string, error) {
	api, err := newClient(host)
	if err != nil {
		return "", err
	}
	return api.DaemonHost(), api.Close()
}

// OwnedResources lists this node's containers, in any state, and its volumes.
func (e *Engine) OwnedResources(ctx context.Context) (inventory.Belongings, error) {
	var out inventory.Belongings
	containers, err := e.ownedContainers(ctx)
	if err != nil {
		return out, err
	}
	routing, err := e.networkContainers(ctx)
	if err != nil {
		return out, err
	}
	watchdogs, err := e.list(ctx, part{role: roleWatchdog})
	if err != nil {
		return out, err
	}
	for _, c := range slices.Concat(containers, routing, watchdogs) {
		out.Containers = append(out.Containers, inventory.Belonging{ID: c.ID, Name: nameOf(c), Project: c.Labels[labelProject], Created: strconv.FormatInt(c.Created, 10)})
	}
	out.Volumes, err = e.ownedVolumes(ctx)
	return out, err
}

// ownedVolumes lists this node's volumes, sorted by ID. It includes adopted anonymous volumes, because they hold the data;
// the project volume is only a reference to them.
func (e *Engine) ownedVolumes(ctx context.Context) (out []inventory.Belonging, err error) {
	listed, err := e.listVolumes(ctx, "the volumes of node "+e.cfg.NodeID, labelled(e.nodeLabels()))
	for _, v := range listed {
		b := inventory.Belonging{ID: v.Name, Name: v.Labels[labelVolume], Project: v.Labels[labelProject], Created: v.CreatedAt}
		if v.Labels[labelRole] == roleFiles && v.Labels[labelTemporary] == "" {
			b.Name = "mounted source files"
		}
		if b.Name == "" || !e.hasNodeLabels(v.Labels) {
			continue
		}
		out = append(out, b)
		if of := v.Labels[labelData]; of != "" {
			b.ID, b.Name = of, b.Name+" (its data)"
			out = append(out, b)
		}
	}
	slices.SortFunc(out, func(a, b inventory.Belonging) int { return strings.Compare(a.ID, b.ID) })
	return out, err
}

func (e *Engine) nodeLabels() map[string]string {
	return map[string]string{labelCluster: e.cfg.ClusterID, labelNode: e.cfg.NodeID, labelManaged: "true"}
}

// hasNodeLabels reports whether the labels belong to this node and cluster, without relying on the engine's filter.
func (e *Engine) hasNodeLabels(labels map[string]string) bool {
	for k, v := range e.nodeLabels() {
		if labels[k] != v {
			return false
		}
	}
	return true
}

// ownedContainers lists this node's containers, applications first.
func (e *Engine) ownedContainers(ctx context.Context) ([]container.Summary, error) {
	apps, err := e.projectContainers(ctx)
	if err != nil {
		return nil, err
	}
	servers, err := e.list(ctx, server(""))
	return append(apps, servers...), err
}

// TakeDown stops and removes the given containers if this node owns them, each with its own stop timeout. It continues
// after a failure and returns the names of the removed containers. Named volumes are kept.
func (e *Engine) TakeDown(ctx context.Context, which []inventory.Belonging) (gone []string, err error) {
	all, err := e.ownedContainers(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(c container.Summary) bool { return !includes(which, c) })
	failed := make([]error, len(all))
	concurrently(len(all), 8, func(i int) { failed[i] = e.takeDown(ctx, all[i]) })
	for i, c := range all {
		if failed[i] != nil {
			err = errors.Join(err, fmt.Errorf("failed to remove container %s: %w", nameOf(c), failed[i]))
		} else {
			gone = append(gone, nameOf(c))
		}
	}
	for _, takeDown := range []func(context.Context, []inventory.Belonging) ([]string, error){e.takeDownWatchdog, e.takeDownNetwork} {
		if err == nil {
			var helpers []string
			helpers, err = takeDown(ctx, which)
			gone = append(gone, helpers...)
		}
	}
	e.dropOldImages(ctx)
	slices.Sort(gone)
	return gone, err
}

func (e *Engine) takeDown(ctx context.Context, listed container.Summary) error {
	c, err := e.inspect(ctx, listed.ID)
	if err != nil {
		return ignoreNotFound(err)
	}
	p := part{role: c.Config.Labels[labelRole], project: c.Config.Labels[labelProject], deployment: c.Config.Labels[labelDeployment]}
	if err := e.unpause(ctx, p, []container.InspectResponse{c}); err != nil {
		return err
	}
	if err := e.remove(ctx, p, c.ID, e.stopTimeout(c)); err != nil {
		return err
	}
	if p.role == roleStatic {
		e.dropServerImage(ctx, c.Image)
	}
	return e.removeFiles(ctx, p)
}

// Discard removes volumes of this node, including their data.
func (e *Engine) Discard(ctx context.Context, volumes []inventory.Belonging) error {
	var failed error
	for _, v := range volumes {
		failed = errors.Join(failed, e.removeVolume(ctx, v.Project, v.ID))
	}
	return failed
}

func includes(which []inventory.Belonging, c container.Summary) bool {
	return slices.ContainsFunc(which, func(b inventory.Belonging) bool { return b.ID == c.ID })
}

// takeDownWatchdog removes the watchdog if the given list includes it, and returns the names of the removed containers.
func (e *Engine) takeDownWatchdog(ctx context.Context, which []inventory.Belonging) ([]string, error) {
	return e.removeWatchdogs(ctx, func(c container.Summary) bool { return includes(which, c) })
}

// takeDownNetwork removes the project network if the given list includes one of the network containers, and returns the
// names of the removed containers.
func (e *Engine) takeDownNetwork(ctx context.Context, which []inventory.Belonging) (gone []string, err error) {
	all, err := e.networkContainers(ctx)
	if err != nil || !slices.ContainsFunc(all, func(c container.Summary) bool { return includes(which, c) }) {
		return nil, err
	}
	if err := e.RemoveNetwork(ctx); err != nil {
		return nil, err
	}
	for _, c := range all {
		gone = append(gone, nameOf(c))
	}
	return gone, nil
}
