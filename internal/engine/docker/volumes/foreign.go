package volumes

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// foreignWriter is a running or paused container that this node does not manage, and that mounts one of its volumes writable.
type foreignWriter struct {
	container.Summary
	volume string // the name in the spec
}

// foreignWriters returns the foreign writers of the named volumes of a project. This node's containers with the given roles count too.
func (vm *Manager) foreignWriters(ctx context.Context, project string, names []string, roles ...string) (writers []foreignWriter, err error) {
	mounts, err := vm.existingMounts(ctx, project, names)
	if err != nil || len(mounts) == 0 {
		return nil, err
	}
	found, err := vm.ListContainers(ctx, "the containers that use the volumes of project "+project, container.ListOptions{})
	for _, c := range found {
		i := slices.IndexFunc(mounts, func(m mount.Mount) bool { return canWrite(c, m.Source) })
		if i < 0 || vm.HasNodeLabels(c.Labels) && !daemon.Copied(c.Labels, c.ImageID) && !slices.Contains(roles, c.Labels[daemon.LabelRole]) {
			continue
		}
		// Docker 26 still lists a container as running just after docker stop has returned.
		if now, err := vm.InspectContainer(ctx, c.ID); daemon.IgnoreNotFound(err) != nil || err == nil && now.State.Running {
			writers = append(writers, foreignWriter{c, path.Base(mounts[i].Target)})
		}
	}
	return writers, err
}

// canWrite reports whether a container has a writable mount of a Docker volume, or of a path in the volume's directory. A mount of a
// directory above it does not count, because monitoring and backup tools have those.
func canWrite(c container.Summary, volume string) bool {
	return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool {
		return m.RW && (m.Name == volume || strings.Contains(m.Source+"/", "/"+volume+"/_data/"))
	})
}

// conflict returns the error for an operation that the container prevents. problem says what it does with the volume.
func (vm *Manager) conflict(w foreignWriter, problem string) error {
	if vm.isSession(w) {
		return errs.New(errs.Conflict, "a kontiki run session %s volume %q", problem, w.volume).WithHint("end that session, and try again")
	}
	name := daemon.NameOf(w.Summary)
	return errs.New(errs.Conflict, "container %s, which Kontiki does not manage, %s volume %q", name, problem, w.volume).
		WithHint("stop it on node %s and try again: docker stop %s", vm.Config.NodeID, name)
}

func (vm *Manager) isSession(w foreignWriter) bool {
	return vm.HasNodeLabels(w.Labels) && !daemon.Copied(w.Labels, w.ImageID) && w.Labels[daemon.LabelRole] == daemon.RoleRun
}

// CheckForeignWriters implements engine.Engine.
func (vm *Manager) CheckForeignWriters(ctx context.Context, project string, names []string) error {
	writers, err := vm.foreignWriters(ctx, project, names)
	if len(writers) > 0 {
		return vm.conflict(writers[0], "can write to")
	}
	return err
}

// CheckForeignServers returns errs.Conflict if the deployment is a database, and a foreign writer of its data or a kontiki run session runs the same kind of
// server. The processes decide, because backup containers often use the database's image and must not keep it from starting. The
// image decides only if the engine cannot list them. imageID is the deployment's.
func (vm *Manager) CheckForeignServers(ctx context.Context, d *fsm.Deployment, imageID string) error {
	kind, names := d.DatabaseEngine(), d.DataVolumes()
	if len(names) == 0 {
		return nil
	}
	writers, err := vm.foreignWriters(ctx, d.Project, names, daemon.RoleRun)
	for _, w := range writers {
		top, err := daemon.Query(ctx, vm.Client, "list the processes of container "+w.ID, func(ctx context.Context) (container.TopResponse, error) {
			return vm.API.ContainerTop(ctx, w.ID, []string{"-o", "pid,comm"})
		})
		if slices.ContainsFunc(top.Processes, func(p []string) bool { return len(p) == 2 && engine.IsServer(kind, p[1]) }) {
			return vm.conflict(w, "runs another database server on")
		}
		if daemon.IgnoreNotFound(err) != nil && !vm.isSession(w) && (w.ImageID == imageID || fsm.EngineOfImage(w.Image) == kind) {
			return vm.conflict(w, "may run another database server on")
		}
	}
	return err
}
