package volumes

import (
	"context"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/daemon"
)

// The engine stores data written to an image's VOLUME path in an anonymous volume, which is removed with the container.
// A deployment that keeps such data has a project volume for each path. For older containers, the anonymous volume is
// adopted in place: the project volume is created with labelData set to the anonymous volume's name, and serves as a
// reference to it. Nothing is copied, and the adoption is atomic because the label is set at creation.
const labelData = "kontiki.data"

// AdoptImageVolumes adopts the anonymous volumes of the deployment's containers as project volumes, for the image volumes listed
// in the spec. It must run before the old container stops and before a new one is created.
func (vm *Manager) AdoptImageVolumes(ctx context.Context, d *fsm.Deployment) error {
	if len(d.Spec.Container.ImageData()) == 0 {
		return nil
	}
	have, err := vm.FindContainers(ctx, daemon.App(d.Project, d.ID))
	if err != nil {
		return err
	}
	owned, err := vm.volumesOf(ctx, d.Project)
	if err != nil {
		return err
	}
	for _, v := range d.Spec.Container.ImageData() {
		full := vm.VolumeName(d.Project, v.Name)
		for _, c := range have {
			for _, m := range c.Mounts {
				if m.Type != mount.TypeVolume || m.Destination != v.Path || m.Name == "" || m.Name == full {
					continue
				}
				// The data may be an earlier generation that is stale or in the trash, and must not become the current one.
				if slices.ContainsFunc(owned, func(o *volume.Volume) bool { return dataOf(*o) == m.Name }) {
					continue
				}
				kept, err := vm.CreateVolume(ctx, d, v.Name, m.Name)
				if err != nil {
					return err
				}
				if kept.Labels[labelData] != m.Name {
					vm.Config.Logger.Warn("discarding a container's anonymous volume, because the project already has a volume at that path",
						"project", d.Project, "deployment", d.ID, "path", v.Path, "volume", m.Name)
				}
			}
		}
	}
	return nil
}

// EnsureMounts creates the deployment's new volumes and adds the mounts for its image volumes to the blueprint. These
// mounts are not part of the configuration digest, so a container with the data in an anonymous volume still matches.
func (vm *Manager) EnsureMounts(ctx context.Context, d *fsm.Deployment, want daemon.Blueprint) error {
	for _, v := range d.Spec.Container.Volumes {
		made, err := vm.EnsureVolume(ctx, d, v.Name)
		if err != nil {
			return err
		}
		if v.OfImage() {
			want.Host.Mounts = append(want.Host.Mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(made), Target: v.Path})
		}
	}
	return vm.prepareFolderVolumes(ctx, d, want)
}

// dataOf returns the engine's name of the volume that holds v's data.
func dataOf(v volume.Volume) string {
	if of := v.Labels[labelData]; of != "" {
		return of
	}
	return v.Name
}

// dataVolume returns the volume that holds v's data, or nil if that was removed.
func (vm *Manager) dataVolume(ctx context.Context, v *volume.Volume) (*volume.Volume, error) {
	if dataOf(*v) == v.Name {
		return v, nil
	}
	return vm.lookUpVolume(ctx, dataOf(*v))
}

// HoldsData reports whether a container has an adopted anonymous volume, which must not be removed together with the
// container.
func (vm *Manager) HoldsData(ctx context.Context, p daemon.Part, id string) (bool, error) {
	c, err := vm.InspectContainer(ctx, id)
	if err != nil {
		return false, daemon.IgnoreNotFound(err)
	}
	nameless := func(m container.MountPoint) bool {
		return m.Type == mount.TypeVolume && (c.HostConfig == nil || !slices.ContainsFunc(c.HostConfig.Mounts, func(o mount.Mount) bool { return o.Source == m.Name }))
	}
	if !slices.ContainsFunc(c.Mounts, nameless) {
		return false, nil
	}
	all, err := vm.volumesOf(ctx, p.Project)
	return slices.ContainsFunc(all, func(v *volume.Volume) bool {
		return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == v.Labels[labelData] && m.Name != "" })
	}), err
}
