package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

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

// OwnedResources lists this node's containers, in any state, and its volumes. It includes adopted anonymous volumes,
// because they hold the data; the project volume is only a reference to them.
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
	watchdogs, err := e.list(ctx, part{role: roleWatchdog}, "")
	if err != nil {
		return out, err
	}
	for _, c := range slices.Concat(containers, routing, watchdogs) {
		out.Containers = append(out.Containers, inventory.Belonging{ID: c.ID, Name: nameOf(c), Project: c.Labels[labelProject], Created: strconv.FormatInt(c.Created, 10)})
	}
	var listed volume.ListResponse
	err = call(ctx, e.limits.call, "list the volumes of node "+e.cfg.NodeID, func(ctx context.Context) (err error) {
		listed, err = e.api.VolumeList(ctx, volume.ListOptions{Filters: labelled(e.nodeLabels())})
		return err
	})
	for _, v := range listed.Volumes {
		if e.hasNodeLabels(v.Labels) && v.Labels[labelRole] == roleFiles && v.Labels[labelTemporary] == "" {
			out.Volumes = append(out.Volumes, inventory.Belonging{ID: v.Name, Name: "mounted source files", Project: v.Labels[labelProject], Created: v.CreatedAt})
		}
		if v.Labels[labelVolume] == "" || !e.hasNodeLabels(v.Labels) {
			continue
		}
		b := inventory.Belonging{ID: v.Name, Name: v.Labels[labelVolume], Project: v.Labels[labelProject], Created: v.CreatedAt}
		out.Volumes = append(out.Volumes, b)
		if of := v.Labels[labelData]; of != "" {
			b.ID, b.Name = of, b.Name+" (its data)"
			out.Volumes = append(out.Volumes, b)
		}
	}
	slices.SortFunc(out.Volumes, func(a, b inventory.Belonging) int { return strings.Compare(a.ID, b.ID) })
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
	servers, err := e.list(ctx, server(""), "")
	return append(apps, servers...), err
}

// TakeDown stops and removes the given containers if this node owns them, each with its own stop timeout. It continues
// after a failure and returns the names of the removed containers. Named volumes are kept.
func (e *Engine) TakeDown(ctx context.Context, which []inventory.Belonging) (gone []string, err error) {
	all, err := e.ownedContainers(ctx)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, c := range all {
		if !slices.ContainsFunc(which, func(b inventory.Belonging) bool { return b.ID == c.ID }) {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			failed := e.takeDown(ctx, c)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("failed to remove container %s: %w", nameOf(c), failed))
				return
			}
			gone = append(gone, nameOf(c))
		})
	}
	wg.Wait()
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
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	p := part{c.Config.Labels[labelRole], c.Config.Labels[labelProject], c.Config.Labels[labelDeployment]}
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
