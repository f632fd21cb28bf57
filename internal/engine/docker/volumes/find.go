package volumes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/engine/docker/daemon"
)

// A volume is identified by its labels, not by its name: the engine creates an empty, unlabeled volume whenever a
// container mounts a name that does not exist. Labels also survive a copy of the engine's data directory, whereas a
// volume's creation time does not.
const (
	labelVolumeID  = "kontiki.volume-id"           // random ID; volumes created below Level8 lack it and use LabelDeployment instead
	labelAnonymous = "com.docker.volume.anonymous" // set by the engine on an anonymous volume, but not on an empty one re-created under its name
	standInPrefix  = "data:"                       // ID prefix of a volume whose data is in an anonymous volume; see labelData
)

// FindVolumes implements engine.Engine.
func (vm *Manager) FindVolumes(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error) {
	out := make([]fsm.FoundVolume, len(names))
	for i, name := range names {
		var err error
		if out[i], err = vm.findVolume(ctx, project, name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (vm *Manager) findVolume(ctx context.Context, project, name string) (fsm.FoundVolume, error) {
	found := fsm.FoundVolume{Name: name, Generation: vm.volumeGeneration(project, name)}
	full := vm.volumeNameAt(project, name, found.Generation)
	v, err := vm.lookUpVolume(ctx, full)
	if err != nil || v == nil {
		return found, err
	}
	if !vm.HasNodeLabels(v.Labels) || v.Labels[daemon.LabelProject] != project {
		found.Problem = fmt.Sprintf("the Docker volume %s lacks Kontiki's labels: save any files in it, and then remove it", full)
		return found, nil
	}
	if dataOf(*v) == full {
		found.ID = cmp.Or(v.Labels[labelVolumeID], v.Labels[daemon.LabelDeployment], "unidentified")
		return found, nil
	}
	data, err := vm.lookUpVolume(ctx, dataOf(*v))
	switch {
	case err != nil:
		return found, err
	case data == nil:
		found.Problem = fmt.Sprintf("the anonymous volume %s, which held the container's data, no longer exists in Docker", dataOf(*v))
	default:
		found.ID = standInPrefix + data.Name
		if _, ok := data.Labels[labelAnonymous]; ok {
			found.ID += ":anonymous"
		}
	}
	return found, nil
}

// lookUpVolume returns nil only if the engine says that there is no such volume.
func (vm *Manager) lookUpVolume(ctx context.Context, name string) (*volume.Volume, error) {
	v, err := vm.inspectVolume(ctx, name)
	if err == nil {
		return &v, nil
	}
	if cerrdefs.IsNotFound(err) && strings.Contains(strings.ToLower(err.Error()), "no such volume") { // ignore a 404 from a proxy or a volume driver
		return nil, nil
	}
	return nil, err
}

// ManualVolume returns the engine's name for a project's volume on a node, and the command that creates the volume on
// that node. An operator can then copy the data of a missing volume into the new volume.
func ManualVolume(clusterID, node string, p *fsm.Project, r fsm.VolumeRecord) (name, create string) {
	e := &Manager{Client: &daemon.Client{Config: engine.Config{ClusterID: clusterID, NodeID: node}}}
	generation := p.VolumeGeneration(r.Name, node)
	name = e.volumeNameAt(p.Name, r.Name, generation)
	if data, ok := strings.CutPrefix(r.ID, standInPrefix); ok && node == r.Node {
		if data, _, _ = strings.Cut(data, ":"); strings.Contains(r.Missing, data) { // the anonymous volume is missing, and the project volume still refers to it
			return data, "docker volume create " + data
		}
	}
	labels := e.volumeLabels(p.Name)
	// The ID differs from the recorded one, so no container starts until the operator confirms the copy.
	identifyVolume(labels, r.Name, fmt.Sprintf("manual-%d", r.MissingAt), p.CreateIndex, generation)
	create = "docker volume create"
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		create += " --label " + key + "=" + labels[key]
	}
	return name, create + " " + name
}

// StaleVolumeName returns the name of the Docker volume that holds the data of a stale volume.
func StaleVolumeName(clusterID, project string, v fsm.StaleVolume) string {
	if data, ok := strings.CutPrefix(v.ID, standInPrefix); ok {
		return strings.TrimSuffix(data, ":anonymous")
	}
	return (&Manager{Client: &daemon.Client{Config: engine.Config{ClusterID: clusterID, NodeID: v.Node}}}).volumeNameAt(project, v.Name, v.Generation)
}

// RequireVolumes returns an error if one of the deployment's volumes is missing on this node. The engine would otherwise
// create it empty.
func (vm *Manager) RequireVolumes(ctx context.Context, d *fsm.Deployment) error {
	for _, v := range d.Spec.Container.Volumes {
		if err := vm.requireVolume(ctx, d.Project, v.Name); err != nil {
			return err
		}
	}
	return nil
}

func (vm *Manager) requireVolume(ctx context.Context, project, name string) error {
	found, err := vm.findVolume(ctx, project, name)
	if err == nil && found.ID == "" {
		return errs.New(errs.Conflict, "volume %s is missing on node %s", name, vm.Config.NodeID).WithHint("check the volumes: kontiki volume list %s", project)
	}
	return err
}

// EnsureVolume returns a volume for a container of the deployment, and creates it if it is new. The caller's own check is not
// enough: Docker may prune the volume once the previous container has been removed.
func (vm *Manager) EnsureVolume(ctx context.Context, d *fsm.Deployment, name string) (volume.Volume, error) {
	if vm.Config.VolumeRecorded == nil || !vm.Config.VolumeRecorded(d.Project, name) {
		return vm.CreateVolume(ctx, d, name, "")
	}
	if err := vm.requireVolume(ctx, d.Project, name); err != nil {
		return volume.Volume{}, err
	}
	return vm.inspectVolume(ctx, vm.VolumeName(d.Project, name))
}

// VolumeNames implements engine.Engine.
func (vm *Manager) VolumeNames(ctx context.Context, project string) (names []string, err error) {
	all, err := vm.volumesOf(ctx, project)
	for _, v := range all {
		if name := v.Labels[labelVolume]; name != "" && v.Name == vm.VolumeName(project, name) && !(fsm.Volume{Name: name}).OfPreview() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, err
}
