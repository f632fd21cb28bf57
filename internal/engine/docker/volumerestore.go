package docker

import (
	"context"
	"io"

	"github.com/docker/docker/api/types/mount"

	"kontiki/fsm"
	"kontiki/internal/base/fault"
)

// FillVolumes replaces the content of the deployment's volumes with the output of ReadVolumes. No container may be
// using them. It can be retried after an error.
func (e *Engine) FillVolumes(ctx context.Context, d *fsm.Deployment, names []string, r io.Reader) error {
	var mounts []mount.Mount
	for _, name := range names {
		if err := fsm.CheckVolumeName(name); err != nil {
			return err
		}
		v, err := e.createVolume(ctx, d, name, "")
		if err != nil {
			return err
		}
		mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Source: dataOf(v), Target: volumesMount + "/" + name})
	}
	if err := e.copyVolumes(ctx, d.Project, "unpack", mounts, r, io.Discard); err != nil {
		return err
	}
	return fault.Point("docker.volumes.filled")
}
