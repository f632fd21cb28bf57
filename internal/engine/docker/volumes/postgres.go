package volumes

import (
	"archive/tar"
	"cmp"
	"context"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
)

// A supervised container has two more volumes. One holds the binary, and is removed with the container like its other files, so an
// upgrade of Kontiki takes effect in the next container. The other holds the supervisor's state and WAL spool. It accompanies one
// generation of the data volume, is removed with it, and is in no snapshot or backup.
const (
	supervisorMount = "/.kontiki-supervisor"
	// SupervisorPath is Kontiki's binary in a supervised container.
	SupervisorPath = supervisorMount + "/kontiki"

	rolePostgresState = "postgres-state"
	helperInstall     = "install"
)

// stateVolumeName returns the name of the volume that accompanies a data volume. The name of a data volume never has this suffix.
func stateVolumeName(data string) string { return data + "_postgres" }

// Generation returns the generation of a project's volume that this node uses now.
func (vm *Manager) Generation(project, name string) uint64 { return vm.volumeGeneration(project, name) }

// EnsureSupervisor adds the mounts of the supervisor's binary and state to the blueprint. data is the volume that holds PGDATA. The
// caller holds the part's lock, and calls RemoveFiles before it releases the lock.
func (vm *Manager) EnsureSupervisor(ctx context.Context, d *fsm.Deployment, want daemon.Blueprint, data string, generation uint64) error {
	if err := fault.Point("docker.supervisor.before"); err != nil {
		return err
	}
	labels := vm.volumeLabels(d.Project)
	labels[daemon.LabelRole] = rolePostgresState
	state, err := vm.createDockerVolume(ctx, stateVolumeName(vm.volumeNameAt(d.Project, data, generation)), labels)
	if err != nil {
		return err
	}
	if !maps.Equal(state.Labels, labels) {
		return errs.New(errs.Conflict, "cannot create Docker volume %s: the name is in use by a volume that Kontiki does not manage", state.Name).WithHint("remove that Docker volume")
	}
	labels = vm.Labels(daemon.Part{Role: roleFiles, Project: d.Project, Deployment: d.ID})
	labels[labelTemporary] = "true"
	binary, err := vm.createDockerVolume(ctx, want.Name+"-supervisor-"+daemon.Suffix(fsm.NewID(), 8), labels)
	if err != nil {
		return err
	}
	at := func(volume, target string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: volume, Target: target, VolumeOptions: &mount.VolumeOptions{NoCopy: true}}
	}
	h := Copier(d.Project, helperInstall, at(binary.Name, volumesMount), at(state.Name, supervisor.StateDir))
	h.Purpose, h.Args = "install the PostgreSQL supervisor", append(h.Args, supervisor.StateDir)
	if err := vm.toolbox.RunHelper(ctx, h, strings.NewReader(""), io.Discard); err != nil {
		return err
	}
	readOnly := at(binary.Name, supervisorMount)
	readOnly.ReadOnly = true
	want.Host.Mounts = append(want.Host.Mounts, readOnly, at(state.Name, supervisor.StateDir))
	return fault.Point("docker.supervisor.after")
}

// IsSupervised reports whether a supervisor has run on the current generation of a project's volume.
func (vm *Manager) IsSupervised(ctx context.Context, project, name string) (bool, error) {
	state, err := vm.lookUpVolume(ctx, stateVolumeName(vm.VolumeName(project, name)))
	return state != nil && vm.HasNodeLabels(state.Labels), err
}

// ReleaseSupervised makes a volume usable without a supervisor. dir is PGDATA, relative to the volume.
func (vm *Manager) ReleaseSupervised(ctx context.Context, project, name, dir string) error {
	full := vm.VolumeName(project, name)
	users, err := vm.ListContainers(ctx, "the containers that use volume "+full, container.ListOptions{Filters: filters.NewArgs(filters.Arg("volume", stateVolumeName(full)))})
	if err != nil {
		return err
	}
	if len(users) > 0 {
		return errs.New(errs.Unavailable, "supervised PostgreSQL is still running on volume %q", name)
	}
	data, err := vm.lookUpVolume(ctx, full)
	if err != nil {
		return err
	}
	if err := fault.Point("docker.supervisor.release"); err != nil {
		return err
	}
	if data != nil {
		if err := vm.runRelease(ctx, project, dataOf(*data), "release", dir); err != nil {
			return err
		}
	}
	return vm.dropStateVolume(ctx, project, full)
}

// ReleaseCopy is like ReleaseSupervised for a volume on which no supervisor has run, but into which a member's data may have been
// imported or restored. It does nothing while a running container uses the volume.
func (vm *Manager) ReleaseCopy(ctx context.Context, project, name, dir string) error {
	data, err := vm.lookUpVolume(ctx, vm.VolumeName(project, name))
	if data == nil {
		return err
	}
	users, err := vm.ListContainers(ctx, "the containers that use volume "+data.Name, container.ListOptions{Filters: filters.NewArgs(filters.Arg("volume", dataOf(*data)))})
	// The snapshot that follows a restore may still be reading the volume.
	if err != nil || slices.ContainsFunc(users, func(c container.Summary) bool { return c.Labels[daemon.LabelRole] != daemon.RoleCopy }) {
		return err
	}
	return vm.runRelease(ctx, project, dataOf(*data), "release-copy", dir)
}

// runRelease runs an action of the supervisor on a directory of a Docker volume.
func (vm *Manager) runRelease(ctx context.Context, project, volume, action, dir string) error {
	h := Copier(project, helperInstall, mount.Mount{Type: mount.TypeVolume, Source: volume, Target: volumesMount, VolumeOptions: &mount.VolumeOptions{NoCopy: true}})
	h.Purpose, h.Args = "end the supervision of PostgreSQL", []string{supervisor.Command, action, path.Join(volumesMount, dir)}
	return vm.toolbox.RunHelper(ctx, h, strings.NewReader(""), io.Discard)
}

// HasDatabase reports whether a directory of a volume is PostgreSQL's data directory.
func (vm *Manager) HasDatabase(ctx context.Context, project, name, dir string) (found bool, err error) {
	data, err := vm.lookUpVolume(ctx, vm.VolumeName(project, name))
	if data == nil {
		return false, err
	}
	h := Copier(project, helperInstall, mount.Mount{Type: mount.TypeVolume, Source: dataOf(*data), Target: volumesMount, ReadOnly: true, VolumeOptions: &mount.VolumeOptions{NoCopy: true}})
	h.Purpose = "look for a database"
	err = vm.toolbox.WithHelper(ctx, h, func(id string) error { // the container is never started
		return vm.Call(ctx, "look for a database in volume "+name, func(ctx context.Context) error {
			_, err := vm.API.ContainerStatPath(ctx, id, path.Join(volumesMount, dir, "PG_VERSION"))
			if found = err == nil; cerrdefs.IsNotFound(err) {
				_, err = vm.API.ContainerStatPath(ctx, id, volumesMount) // fails if it was the container that was not found
			}
			return err
		})
	})
	return found, err
}

// dropStateVolume removes the volume that accompanies a data volume, if there is one.
func (vm *Manager) dropStateVolume(ctx context.Context, project, data string) error {
	state, err := vm.lookUpVolume(ctx, stateVolumeName(data))
	if state == nil || !vm.HasNodeLabels(state.Labels) || state.Labels[daemon.LabelRole] != rolePostgresState {
		return err
	}
	return vm.dropVolume(ctx, project, state.Name)
}

// maxOSRelease is how many bytes of an image's /etc/os-release are read.
const maxOSRelease = 16 << 10

// InspectImageFiles returns an image's /etc/os-release, or "" if it has none, and the programs that are in none of the directories.
func (vm *Manager) InspectImageFiles(ctx context.Context, project, image string, dirs, programs []string) (osRelease string, missing []string, err error) {
	err = vm.toolbox.WithHelper(ctx, toolbox.Helper{Purpose: "inspect an image", Project: project, Image: image}, func(id string) error {
		find := func(name string) (target string, err error) {
			err = vm.Call(ctx, "look for "+name+" in container "+id, func(ctx context.Context) error {
				stat, err := vm.API.ContainerStatPath(ctx, id, name)
				if err == nil {
					target = cmp.Or(stat.LinkTarget, name)
				}
				return err
			})
			return target, daemon.IgnoreNotFound(err)
		}
		for _, program := range programs {
			found := ""
			for i := len(dirs) - 1; i >= 0 && found == ""; i-- { // the images add PostgreSQL's directory last
				if found, err = find(path.Join(dirs[i], program)); err != nil {
					return err
				}
			}
			if found == "" {
				missing = append(missing, program)
			}
		}
		name, err := find("/etc/os-release")
		if name == "" {
			return err
		}
		err = vm.readPath(ctx, id, name, func(_ *tar.Header, r *tar.Reader) error {
			text, err := io.ReadAll(io.LimitReader(r, maxOSRelease))
			osRelease = string(text)
			return err
		})
		if cerrdefs.IsNotFound(err) {
			return nil
		}
		return err
	})
	return osRelease, missing, err
}
