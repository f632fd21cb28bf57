package docker

import (
	"bufio"
	"context"
	"io"

	"github.com/docker/docker/api/types/mount"
	dockervolume "github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// ownVolume returns the volume that ref identifies, or nil if this node and the project own no such volume.
func (e *Engine) ownVolume(ctx context.Context, ref engine.VolumeRef) (*dockervolume.Volume, error) {
	v, err := e.lookUpVolume(ctx, e.volumeNameAt(ref.Project, ref.Name, ref.Generation))
	if v == nil || !e.hasNodeLabels(v.Labels) || v.Labels[labelProject] != ref.Project {
		return nil, err
	}
	return v, nil
}

// readVolume calls session with a helper that mounts a volume read-only.
func (e *Engine) readVolume(ctx context.Context, ref engine.VolumeRef, session writeSession) error {
	v, err := e.ownVolume(ctx, ref)
	if v != nil && dataOf(*v) != v.Name {
		v, err = e.lookUpVolume(ctx, dataOf(*v))
	}
	if err != nil {
		return err
	}
	if v == nil {
		return errs.New(errs.NotFound, "volume %q of project %q was not found on node %s", ref.Name, ref.Project, e.cfg.NodeID)
	}
	h := e.startWriteHelper(ctx, ref.Project, mount.Mount{Type: mount.TypeVolume, Source: v.Name, ReadOnly: true})
	defer h.close()
	if err = h.run(ctx, session); err == nil && !h.succeeded || errs.CodeOf(err) == errs.NotFound { // whatever was not found, it is not the volume
		return errs.New(errs.DockerError, "failed to read volume %q of project %q: the helper container did not finish", ref.Name, ref.Project).WithHint("try again")
	}
	return err
}

// MeasureVolume implements engine.VolumeData.
func (e *Engine) MeasureVolume(ctx context.Context, ref engine.VolumeRef) (u volume.Usage, err error) {
	err = e.readVolume(ctx, ref, func(in io.Writer, out *bufio.Reader) (err error) {
		u, err = volume.Measure(in, out)
		return err
	})
	return u, err
}

// ExportVolume implements engine.VolumeData.
func (e *Engine) ExportVolume(ctx context.Context, ref engine.VolumeRef, w io.Writer) error {
	return e.readVolume(ctx, ref, func(in io.Writer, out *bufio.Reader) error { return volume.Export(in, out, w) })
}

// PurgeVolume implements engine.VolumeData.
func (e *Engine) PurgeVolume(ctx context.Context, ref engine.VolumeRef) error {
	v, err := e.ownVolume(ctx, ref)
	if v == nil {
		return err
	}
	return e.removeVolume(ctx, ref.Project, v.Name)
}
