package docker

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
)

// The engine stores data written to an image's VOLUME path in an anonymous volume, which is removed with the container.
// A deployment that keeps such data has a project volume for each path. For older containers, the anonymous volume is
// adopted in place: the project volume is created with labelData set to the anonymous volume's name, and serves as a
// reference to it. Nothing is copied, and the adoption is atomic because the label is set at creation.
const labelData = "kontiki.data"

// Volumes returns the paths that an image declares with VOLUME. It returns errs.ImageMissing if the image is absent.
func (e *Engine) Volumes(ctx context.Context, ref fsm.ImageRef) ([]string, error) {
	img, err := e.requireImage(ctx, ref)
	if err != nil || img.Config == nil {
		return nil, err
	}
	var paths []string
	for p := range img.Config.Volumes {
		paths = append(paths, p)
	}
	slices.Sort(paths)
	return paths, nil
}

// AdoptImageVolumes adopts the anonymous volumes of the deployment's containers as project volumes, for the image volumes listed
// in the spec. It must run before the old container stops and before a new one is created.
func (e *Engine) AdoptImageVolumes(ctx context.Context, d *fsm.Deployment) error {
	if len(d.Spec.Container.ImageData()) == 0 {
		return nil
	}
	have, err := e.find(ctx, application(d.Project, d.ID))
	if err != nil {
		return err
	}
	owned, err := e.volumesOf(ctx, d.Project)
	if err != nil {
		return err
	}
	for _, v := range d.Spec.Container.ImageData() {
		full := e.volumeName(d.Project, v.Name)
		for _, c := range have {
			for _, m := range c.Mounts {
				if m.Type != mount.TypeVolume || m.Destination != v.Path || m.Name == "" || m.Name == full {
					continue
				}
				// The data may be an earlier generation that is stale or in the trash, and must not become the current one.
				if slices.ContainsFunc(owned, func(o *volume.Volume) bool { return dataOf(*o) == m.Name }) {
					continue
				}
				kept, err := e.createVolume(ctx, d, v.Name, m.Name)
				if err != nil {
					return err
				}
				if kept.Labels[labelData] != m.Name {
					e.cfg.Logger.Warn("discarding a container's anonymous volume, because the project already has a volume at that path",
						"project", d.Project, "deployment", d.ID, "path", v.Path, "volume", m.Name)
				}
			}
		}
	}
	return nil
}

// ensureMounts creates the deployment's volumes and adds the mounts for its image volumes to the blueprint. These
// mounts are not part of the configuration digest, so a container with the data in an anonymous volume still matches.
func (e *Engine) ensureMounts(ctx context.Context, d *fsm.Deployment, want blueprint) error {
	for _, v := range d.Spec.Container.Volumes {
		made, err := e.createVolume(ctx, d, v.Name, "")
		if err != nil {
			return err
		}
		if v.OfImage() {
			want.host.Mounts = append(want.host.Mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(made), Target: v.Path})
		}
	}
	return nil
}

// dataOf returns the engine's name of the volume that holds v's data.
func dataOf(v volume.Volume) string {
	if of := v.Labels[labelData]; of != "" {
		return of
	}
	return v.Name
}

// holdsData reports whether a container has an adopted anonymous volume, which must not be removed together with the
// container.
func (e *Engine) holdsData(ctx context.Context, p part, id string) (bool, error) {
	c, err := e.inspect(ctx, id)
	if err != nil {
		return false, ignoreNotFound(err)
	}
	nameless := func(m container.MountPoint) bool {
		return m.Type == mount.TypeVolume && (c.HostConfig == nil || !slices.ContainsFunc(c.HostConfig.Mounts, func(o mount.Mount) bool { return o.Source == m.Name }))
	}
	if !slices.ContainsFunc(c.Mounts, nameless) {
		return false, nil
	}
	all, err := e.volumesOf(ctx, p.project)
	return slices.ContainsFunc(all, func(v *volume.Volume) bool {
		return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == v.Labels[labelData] && m.Name != "" })
	}), err
}
