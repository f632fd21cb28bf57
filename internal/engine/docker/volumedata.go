package docker

import (
	"context"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
)

// What a container writes at a VOLUME of its image the engine keeps in a volume without a name, which goes with the container. A
// deployment that keeps such data has a volume of the project for each path. Of a container from before there were those, the nameless
// volume is taken over where it is: the project's volume is made with a label that names it, and stands for it from then on. So nothing
// is copied, and there is no half of it: the label is there from the volume's first moment or not at all.
const labelData = "kontiki.data"

// Volumes gives the paths that an image declares as VOLUME. Not here: errs.ImageMissing.
func (e *Engine) Volumes(ctx context.Context, ref fsm.ImageRef) ([]string, error) {
	img, err := e.needImage(ctx, ref)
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

// KeepData makes what the deployment's containers have in nameless volumes, where its spec has a volume for the image's data, the
// project's. It is done before a container that is to have them is made, and before the old one stops.
func (e *Engine) KeepData(ctx context.Context, d *fsm.Deployment) error {
	if len(d.Spec.Container.ImageData()) == 0 {
		return nil
	}
	have, err := e.find(ctx, application(d.Project, d.ID))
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
				kept, err := e.createVolume(ctx, d, v.Name, m.Name)
				if err != nil {
					return err
				}
				if kept.Labels[labelData] != m.Name {
					e.cfg.Logger.Warn("the project already has a volume for this path, so the data that the container has there is not kept",
						"project", d.Project, "deployment", d.ID, "node", e.cfg.NodeID, "path", v.Path, "volume", m.Name)
				}
			}
		}
	}
	return nil
}

// ensureMounts makes the deployment's volumes be there, and has the container get those that are for its image's data. They are no part
// of what its configuration is judged by: a container that has such data in a nameless volume is as good.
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

// dataOf gives the engine's name of the volume that has the data.
func dataOf(v volume.Volume) string {
	if of := v.Labels[labelData]; of != "" {
		return of
	}
	return v.Name
}

// holdsData reports whether a container has a nameless volume that was taken over: it must not go with the container.
func (e *Engine) holdsData(ctx context.Context, p part, id string) (bool, error) {
	c, err := e.inspect(ctx, id)
	if cerrdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, err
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
