package docker

import (
	"context"
	"maps"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/volume"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/engine"
)

// Volume labels, in addition to those of the project and of the deployment that created the volume.
const (
	labelVolume     = "kontiki.volume"     // volume name in the spec
	labelGeneration = "kontiki.generation" // see fsm.VolumeGeneration; absent for generation 0
)

func (e *Engine) volumeGeneration(project, name string) uint64 {
	if e.cfg.VolumeGeneration == nil {
		return 0
	}
	return e.cfg.VolumeGeneration(project, name)
}

// volumeNameAt returns the Docker name of one generation of a project's volume.
func (e *Engine) volumeNameAt(project, name string, generation uint64) string {
	full := strings.ToLower("kontiki-" + project + "_" + name + "_" + e.cfg.NodeID + "_" + e.clusterMark())
	if generation > 0 {
		full += "_" + strconv.FormatUint(generation, 10)
	}
	return full
}

// identifyVolume adds the labels that identify one generation of a project's volume.
func identifyVolume(labels map[string]string, name, id string, index, generation uint64) {
	labels[labelVolume], labels[labelVolumeID], labels[labelIndex] = name, id, strconv.FormatUint(index, 10)
	if generation > 0 {
		labels[labelGeneration] = strconv.FormatUint(generation, 10)
	}
}

func (e *Engine) volumeLabels(project string) map[string]string {
	return map[string]string{labelCluster: e.cfg.ClusterID, labelNode: e.cfg.NodeID, labelProject: project, labelManaged: "true"}
}

// RemoveVolumes removes the project's volumes on this node for which keep returns false, including their data. Volumes
// without an origin label are kept. A volume in use is errs.Unavailable. A missing volume is not an error.
func (e *Engine) RemoveVolumes(ctx context.Context, project string, keep func(v engine.Volume) bool) error {
	if err := fsm.CheckProjectName(project); err != nil {
		return err
	}
	all, err := e.volumesOf(ctx, project)
	if err != nil {
		return err
	}
	for _, l := range all {
		name := l.Labels[labelVolume]
		index, err := strconv.ParseUint(l.Labels[labelIndex], 10, 64)
		generation, _ := strconv.ParseUint(l.Labels[labelGeneration], 10, 64) // 0 without the label
		if err != nil || l.Name != e.volumeNameAt(project, name, generation) ||
			keep(engine.Volume{Project: project, Deployment: l.Labels[labelDeployment], Index: index, Name: name, Generation: generation}) {
			continue
		}
		if err := e.removeVolume(ctx, project, l.Name); err != nil {
			return err
		}
	}
	return nil
}

// volumesOf lists the project's volumes on this node.
func (e *Engine) volumesOf(ctx context.Context, project string) ([]*volume.Volume, error) {
	return e.listVolumes(ctx, "the volumes of project "+project, labelled(e.volumeLabels(project)))
}

// createDockerVolume creates a Docker volume unless it exists, and returns it. An existing volume keeps its labels.
func (e *Engine) createDockerVolume(ctx context.Context, name string, labels map[string]string) (volume.Volume, error) {
	return query(ctx, e, "create volume "+name, func(ctx context.Context) (volume.Volume, error) {
		return e.api.VolumeCreate(ctx, volume.CreateOptions{Name: name, Labels: labels})
	})
}

// inspectVolume inspects a Docker volume by name.
func (e *Engine) inspectVolume(ctx context.Context, name string) (volume.Volume, error) {
	return query(ctx, e, "inspect volume "+name, func(ctx context.Context) (volume.Volume, error) { return e.api.VolumeInspect(ctx, name) })
}

// createVolume creates the project's volume unless it exists, and returns it. The data argument is the name of an
// anonymous volume that holds the volume's data, or "" if there is none. An existing volume keeps its labels.
func (e *Engine) createVolume(ctx context.Context, d *fsm.Deployment, name, data string) (volume.Volume, error) {
	if err := fault.Point("docker.volume.before"); err != nil {
		return volume.Volume{}, err
	}
	generation := e.volumeGeneration(d.Project, name)
	full, ours := e.volumeNameAt(d.Project, name, generation), e.volumeLabels(d.Project)
	labels := maps.Clone(ours)
	labels[labelDeployment] = d.ID
	identifyVolume(labels, name, fsm.NewID(), d.CreateIndex, generation)
	if data != "" {
		labels[labelData] = data
	}
	v, err := e.createDockerVolume(ctx, full, labels)
	if err != nil {
		return v, err
	}
	for k, want := range ours {
		if v.Labels[k] != want {
			return v, errs.New(errs.Conflict, "cannot create Docker volume %s for project %q: the name is in use by a volume that Kontiki does not manage", full, d.Project).
				WithHint("remove that Docker volume, or rename the volume in the project file")
		}
	}
	return v, fault.Point("docker.volume.after")
}

// removeVolume removes a volume. If an anonymous volume holds its data, the anonymous volume is removed first.
func (e *Engine) removeVolume(ctx context.Context, project, name string) error {
	v, err := e.inspectVolume(ctx, name)
	if err != nil && !cerrdefs.IsNotFound(err) {
		return err
	}
	if of := v.Labels[labelData]; of != "" {
		if err := e.dropVolume(ctx, project, of); err != nil {
			return err
		}
	}
	return e.dropVolume(ctx, project, name)
}

func (e *Engine) dropVolume(ctx context.Context, project, name string) error {
	if err := fault.Point("docker.discard.before"); err != nil {
		return err
	}
	err := e.call(ctx, "remove volume "+name, func(ctx context.Context) error { return e.api.VolumeRemove(ctx, name, false) })
	switch {
	case cerrdefs.IsConflict(err):
		return errs.New(errs.Unavailable, "volume %s of project %q is in use by a container that is being removed: %w", name, project, err)
	case err != nil && !cerrdefs.IsNotFound(err):
		return err
	}
	e.cfg.Logger.Info("volume removed", "project", project, "volume", name)
	return fault.Point("docker.discard.after")
}
