// Package volumes manages the volumes of projects and the files that containers mount. It reads and replaces their data with
// helper containers, and pauses the containers that could write meanwhile.
package volumes

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/lock"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/toolbox"
	"kontiki/inventory"
)

// Manager manages one node's volumes.
type Manager struct {
	*daemon.Client
	toolbox   *toolbox.Toolbox
	pauseEnds sync.Map     // by project, the time when the last pause for a copy ended or the current one must end
	pauses    lock.Locks   // by container ID; see DelayPause
	watchdogs sync.RWMutex // read-locked while a watchdog process runs, because a sweep would remove its helper containers
	oldImages sync.Once    // only the first sweep removes the images of other binaries
}

// New returns a Manager.
func New(cli *daemon.Client, tb *toolbox.Toolbox) *Manager { return &Manager{Client: cli, toolbox: tb} }

// Volume labels, in addition to those of the project and of the deployment that created the volume.
const (
	labelVolume     = "kontiki.volume"     // volume name in the spec
	labelGeneration = "kontiki.generation" // see fsm.VolumeGeneration; absent for generation 0
)

func (vm *Manager) volumeGeneration(project, name string) uint64 {
	if vm.Config.VolumeGeneration == nil {
		return 0
	}
	return vm.Config.VolumeGeneration(project, name)
}

// volumeNameAt returns the Docker name of one generation of a project's volume.
func (vm *Manager) volumeNameAt(project, name string, generation uint64) string {
	full := strings.ToLower("kontiki-" + project + "_" + name + "_" + vm.Config.NodeID + "_" + vm.ClusterMark())
	if generation > 0 {
		full += "_" + strconv.FormatUint(generation, 10)
	}
	return full
}

// identifyVolume adds the labels that identify one generation of a project's volume.
func identifyVolume(labels map[string]string, name, id string, index, generation uint64) {
	labels[labelVolume], labels[labelVolumeID], labels[daemon.LabelIndex] = name, id, strconv.FormatUint(index, 10)
	if generation > 0 {
		labels[labelGeneration] = strconv.FormatUint(generation, 10)
	}
}

func (vm *Manager) volumeLabels(project string) map[string]string {
	return map[string]string{daemon.LabelCluster: vm.Config.ClusterID, daemon.LabelNode: vm.Config.NodeID, daemon.LabelProject: project, daemon.LabelManaged: "true"}
}

// RemoveVolumes removes the project's volumes on this node for which keep returns false, including their data. Volumes
// without an origin label are kept. A volume in use is errs.Unavailable. A missing volume is not an error.
func (vm *Manager) RemoveVolumes(ctx context.Context, project string, keep func(v engine.Volume) bool) error {
	if err := fsm.CheckProjectName(project); err != nil {
		return err
	}
	all, err := vm.volumesOf(ctx, project)
	if err != nil {
		return err
	}
	for _, l := range all {
		name := l.Labels[labelVolume]
		index, err := strconv.ParseUint(l.Labels[daemon.LabelIndex], 10, 64)
		generation, _ := strconv.ParseUint(l.Labels[labelGeneration], 10, 64) // 0 without the label
		if err != nil || l.Name != vm.volumeNameAt(project, name, generation) ||
			keep(engine.Volume{Project: project, Deployment: l.Labels[daemon.LabelDeployment], Index: index, Name: name, Generation: generation}) {
			continue
		}
		if err := vm.removeVolume(ctx, project, l.Name); err != nil {
			return err
		}
	}
	return nil
}

// volumesOf lists the project's volumes on this node.
func (vm *Manager) volumesOf(ctx context.Context, project string) ([]*volume.Volume, error) {
	return vm.ListVolumes(ctx, "the volumes of project "+project, daemon.Labelled(vm.volumeLabels(project)))
}

// inspectVolume inspects a Docker volume by name.
func (vm *Manager) inspectVolume(ctx context.Context, name string) (volume.Volume, error) {
	return daemon.Query(ctx, vm.Client, "inspect volume "+name, func(ctx context.Context) (volume.Volume, error) { return vm.API.VolumeInspect(ctx, name) })
}

// CreateVolume creates the project's volume unless it exists, and returns it. The data argument is the name of an
// anonymous volume that holds the volume's data, or "" if there is none. An existing volume keeps its labels.
func (vm *Manager) CreateVolume(ctx context.Context, d *fsm.Deployment, name, data string) (volume.Volume, error) {
	if err := fault.Point("docker.volume.before"); err != nil {
		return volume.Volume{}, err
	}
	generation := vm.volumeGeneration(d.Project, name)
	full, ours := vm.volumeNameAt(d.Project, name, generation), vm.volumeLabels(d.Project)
	labels := maps.Clone(ours)
	labels[daemon.LabelDeployment] = d.ID
	identifyVolume(labels, name, fsm.NewID(), d.CreateIndex, generation)
	if data != "" {
		labels[labelData] = data
	}
	v, err := vm.createDockerVolume(ctx, full, labels)
	if err != nil {
		return v, err
	}
	for k, want := range ours {
		if v.Labels[k] != want {
			return v, errs.New(errs.Conflict, "cannot create Docker volume %s for project %q: the name is in use by a volume that Kontiki does not manage", full, d.Project).
				WithHint("save any files in that Docker volume and remove it, or rename the volume in the project file")
		}
	}
	return v, fault.Point("docker.volume.after")
}

// removeVolume removes a volume. If an anonymous volume holds its data, the anonymous volume is removed first.
func (vm *Manager) removeVolume(ctx context.Context, project, name string) error {
	v, err := vm.inspectVolume(ctx, name)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	if of := v.Labels[labelData]; of != "" {
		if err := vm.dropVolume(ctx, project, of); err != nil {
			return err
		}
	}
	if err := vm.dropStateVolume(ctx, project, name); err != nil {
		return err
	}
	return vm.dropVolume(ctx, project, name)
}

func (vm *Manager) dropVolume(ctx context.Context, project, name string) error {
	if err := fault.Point("docker.discard.before"); err != nil {
		return err
	}
	if err := vm.toolbox.RetryHelperRemovals(ctx, project); err != nil {
		return err
	}
	err := vm.Call(ctx, "remove volume "+name, func(ctx context.Context) error { return vm.API.VolumeRemove(ctx, name, false) })
	switch {
	case cerrdefs.IsConflict(err):
		return errs.New(errs.Unavailable, "volume %s of project %q is in use by a container that is being removed: %w", name, project, err)
	case err != nil && !cerrdefs.IsNotFound(err):
		return err
	}
	vm.ForgetVolume(name)
	vm.Config.Logger.Info("volume removed", "project", project, "volume", name)
	return fault.Point("docker.discard.after")
}

// VolumeName returns the engine's name for a project's volume on this node. The components of the name may contain
// dashes but no underscores, so the names of different projects never collide.
func (vm *Manager) VolumeName(project, name string) string {
	return vm.volumeNameAt(project, name, vm.volumeGeneration(project, name))
}

// Discard removes volumes of this node, including their data.
func (vm *Manager) Discard(ctx context.Context, volumes []inventory.Belonging) error {
	var failed error
	for _, v := range volumes {
		failed = errors.Join(failed, vm.removeVolume(ctx, v.Project, v.ID))
	}
	return failed
}

// createDockerVolume creates a Docker volume unless it exists, and returns it. An existing volume keeps its labels.
func (vm *Manager) createDockerVolume(ctx context.Context, name string, labels map[string]string) (volume.Volume, error) {
	v, err := daemon.Query(ctx, vm.Client, "create volume "+name, func(ctx context.Context) (volume.Volume, error) {
		return vm.API.VolumeCreate(ctx, volume.CreateOptions{Name: name, Labels: labels})
	})
	if err != nil || len(v.Labels) > 0 {
		return v, err
	}
	// After a restart, the engine returns an existing volume without its labels and options until it has been inspected.
	return vm.inspectVolume(ctx, name)
}

// OwnedVolumes lists this node's volumes, sorted by ID. It includes adopted anonymous volumes, because they hold the data;
// the project volume is only a reference to them.
func (vm *Manager) OwnedVolumes(ctx context.Context) (out []inventory.Belonging, err error) {
	listed, err := vm.ListVolumes(ctx, "the volumes of node "+vm.Config.NodeID, daemon.Labelled(vm.NodeLabels()))
	for _, v := range listed {
		b := inventory.Belonging{ID: v.Name, Name: v.Labels[labelVolume], Project: v.Labels[daemon.LabelProject], Created: v.CreatedAt}
		if v.Labels[daemon.LabelRole] == roleFiles && v.Labels[labelTemporary] == "" {
			b.Name = "mounted source files"
		}
		if v.Labels[labelStage] != "" {
			b.Name = "data of an unfinished restore"
		}
		if b.Name == "" || !vm.HasNodeLabels(v.Labels) {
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
