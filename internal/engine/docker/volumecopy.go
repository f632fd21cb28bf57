package docker

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/fsm"
)

// Volume data is read and written by a helper container of Kontiki's own image, which mounts only the volumes. This
// works with remote engines and without local privileges, and preserves file owners. The container exits when its input
// or output closes, so it ends with this process.
const volumesMount = "/volumes"

// copyCapabilities are the capabilities needed to read and write other users' files.
var copyCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP"}

// VolumeNames implements engine.Engine.
func (e *Engine) VolumeNames(ctx context.Context, project string) (names []string, err error) {
	all, err := e.volumesOf(ctx, project)
	for _, v := range all {
		if name := v.Labels[labelVolume]; name != "" && v.Name == e.volumeName(project, name) && !(fsm.Volume{Name: name}).OfPreview() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}

// The commands of `kontiki volume-data` that run in a helper container.
const (
	helperPack  = "pack"
	helperScan  = "scan"
	helperWrite = "write" // runs volume.Serve
)

// copier describes a helper container that runs a command of `kontiki volume-data` on the mounts.
func copier(project, command string, mounts ...mount.Mount) helper {
	h := helper{purpose: "copy volumes", project: project, args: []string{"volume-data", command, volumesMount}, env: []string{softMemory},
		host: container.HostConfig{Mounts: mounts, CapAdd: copyCapabilities, Resources: container.Resources{Memory: memoryLimit}}}
	switch command {
	case helperPack:
		h.args = append(h.args, "--confirmed")
	case helperScan:
		h.host.Memory, h.env = scanMemory, nil
	case helperWrite:
		h.host.Memory = writeMemory
	}
	if len(mounts) == 1 && mounts[0].Type == mount.TypeBind { // userns-remap and SELinux would deny renames in the engine's directory
		h.host.UsernsMode, h.host.SecurityOpt = "host", []string{"label=disable"}
	}
	return h
}

// PackVolumes implements engine.Engine.
func (e *Engine) PackVolumes(ctx context.Context, project string, names []string, w io.Writer) error {
	mounts, err := e.requiredMounts(ctx, project, names)
	if err != nil {
		return err
	}
	return e.withHelper(ctx, copier(project, helperPack, mounts...), func(id string) error {
		unlock, err := e.lockUsers(ctx, project, mounts)
		defer unlock()
		if err != nil {
			return err
		}
		users, err := e.volumeUsers(ctx, project, mounts)
		if err != nil {
			return err
		}
		_, err = e.whilePaused(ctx, users, e.limits.packLease, func(ctx context.Context, renew func()) error {
			return e.stream(ctx, id, nil, writerFunc(func(b []byte) (int, error) { renew(); return w.Write(b) }))
		})
		return err
	})
}

// SweepCopies implements engine.Engine.
func (e *Engine) SweepCopies(ctx context.Context) error {
	swept := e.sweepHelpers(ctx)
	apps, err := e.projectContainers(ctx)
	failed := []error{swept, err}
	for _, c := range apps {
		p := application(c.Labels[labelProject], c.Labels[labelDeployment])
		if c.State != container.StatePaused {
			continue
		}
		unlock, err := e.lock(ctx, p) // a copy in this process holds the lock until it resumes the container
		if err != nil {
			failed = append(failed, err)
			continue
		}
		failed = append(failed, e.resume(ctx, c.ID))
		unlock()
	}
	e.dropOldImages(ctx)
	return errors.Join(failed...)
}
