package docker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/volume"

	"kontiki/fsm"
	"kontiki/internal/engine"
)

// A volume is identified by its labels, not by its name: the engine creates an empty, unlabeled volume whenever a
// container mounts a name that does not exist. Labels also survive a copy of the engine's data directory, whereas a
// volume's creation time does not.
const (
	labelVolumeID  = "kontiki.volume-id"           // random ID; volumes created below Level8 lack it and use labelDeployment instead
	labelAnonymous = "com.docker.volume.anonymous" // set by the engine on an anonymous volume, but not on an empty one re-created under its name
	standInPrefix  = "data:"                       // ID prefix of a volume whose data is in an anonymous volume; see labelData
)

// FindVolumes implements engine.Engine.
func (e *Engine) FindVolumes(ctx context.Context, project string, names []string) ([]fsm.FoundVolume, error) {
	out := make([]fsm.FoundVolume, len(names))
	for i, name := range names {
		var err error
		if out[i], err = e.findVolume(ctx, project, name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (e *Engine) findVolume(ctx context.Context, project, name string) (fsm.FoundVolume, error) {
	found := fsm.FoundVolume{Name: name, Generation: e.volumeGeneration(project, name)}
	full := e.volumeNameAt(project, name, found.Generation)
	v, err := e.lookUpVolume(ctx, full)
	if err != nil || v == nil {
		return found, err
	}
	if !e.hasNodeLabels(v.Labels) || v.Labels[labelProject] != project {
		found.Problem = fmt.Sprintf("the Docker volume %s was re-created without Kontiki's labels and must be removed", full)
		return found, nil
	}
	if dataOf(*v) == full {
		found.ID = cmp.Or(v.Labels[labelVolumeID], v.Labels[labelDeployment], "unidentified")
		return found, nil
	}
	data, err := e.lookUpVolume(ctx, dataOf(*v))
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
func (e *Engine) lookUpVolume(ctx context.Context, name string) (*volume.Volume, error) {
	v, err := e.inspectVolume(ctx, name)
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
	e := &Engine{cfg: engine.Config{ClusterID: clusterID, NodeID: node}}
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
	return (&Engine{cfg: engine.Config{ClusterID: clusterID, NodeID: v.Node}}).volumeNameAt(project, v.Name, v.Generation)
}
