package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// previewVolume is the name prefix of the volumes of a multi-service preview.
const previewVolume = "preview."

// previewVolumeName returns the name of a preview's private copy of a volume. The preview is identified by its
// deployment number.
func previewVolumeName(number uint64, name string) string {
	full := previewVolume + strconv.FormatUint(number, 10) + "." + name
	if len(full) > 63 {
		return hashedName(full, name)
	}
	return full
}

// hashedName shortens a volume name to at most 63 bytes, with a suffix that is unique to key.
func hashedName(name, key string) string {
	sum := sha256.Sum256([]byte(key))
	return name[:min(len(name), 50)] + "." + hex.EncodeToString(sum[:6])
}

// OfPreview reports whether the volume belongs to one multi-service preview, and is deleted with it.
func (v Volume) OfPreview() bool { return strings.HasPrefix(v.Name, previewVolume) }

// groupNodes returns the nodes that have the data of all workloads in a group, or nil if their volumes are new.
func (s *State) groupNodes(group []*Deployment) ([]string, *errs.Error) {
	var nodes, names []string
	for _, w := range group {
		have := s.VolumeNodes(w)
		if len(have) == 0 {
			continue
		}
		if nodes == nil {
			nodes = have
		}
		names = append(names, w.Service+" on "+strings.Join(have, ", "))
		if nodes = slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return !slices.Contains(have, n) }); len(nodes) == 0 {
			return nil, errs.New(errs.Conflict, "services that share a volume have their data on different nodes: %s", strings.Join(names, "; ")).
				WithField("volumes").WithHint("all volumes of a container must be on the same node; give these services separate volumes")
		}
	}
	return nodes, nil
}

// volumeGroups partitions the workloads that have volumes or shared files, so that no two groups share any. It omits
// one-shot services that have already completed.
func volumeGroups(workloads []*Deployment) (groups [][]*Deployment) {
	for _, w := range workloads {
		if !w.isGrouped() || w.Status == StatusCompleted {
			continue
		}
		var merged []*Deployment
		groups = slices.DeleteFunc(groups, func(group []*Deployment) bool {
			shares := slices.ContainsFunc(group, func(o *Deployment) bool { return o.Spec.SharesVolume(w.Spec) || o.Spec.SharesFiles(w.Spec) })
			if shares {
				merged = append(merged, group...)
			}
			return shares
		})
		groups = append(groups, append(merged, w))
	}
	return groups
}

// isGrouped reports whether other workloads may have to run on the same node as d.
func (d *Deployment) isGrouped() bool { return d.HasVolumes() || len(d.Spec.SharedFiles()) > 0 }

// Immovable reports whether d is a running child deployment that cannot be reassigned to other nodes. No child can be
// reassigned while it waits to start. After the start, a one-shot service cannot be reassigned because it would run twice,
// and a service with volumes cannot be reassigned because other services may share the volumes.
func (d *Deployment) Immovable() bool {
	started := d.IsChild() && d.Status == StatusRunning && d.Phase.Order() > PhaseBuilding.Order()
	return d.awaitsStart() || started && (d.OneShot || d.isGrouped())
}

// resemblesMore reports whether a, unlike b, is likely to be the service that w renames, because it also shares a volume with w and differs
// in fewer mount paths.
func resemblesMore(a, b, w *Deployment) bool {
	differences := func(old *Deployment) int {
		before, after := pathsOf(old.Spec.Container.Volumes), pathsOf(w.Spec.Container.Volumes)
		common := len(slices.DeleteFunc(slices.Clone(before), func(path string) bool { return !slices.Contains(after, path) }))
		return len(before) + len(after) - 2*common
	}
	return a.Spec.SharesVolume(w.Spec) && differences(a) < differences(b)
}

// Predecessor returns the active workload whose volume data w should take over, or nil. Normally that is the workload
// of the same service. A new service may instead replace a service that the same deployment removes. In that case the
// predecessor is a removed service that mounts a volume at one of w's mount paths, preferably the same volume as w.
func (s *State) Predecessor(w *Deployment) (found *Deployment) {
	if active := s.ActiveFor(w); active != nil {
		return active
	}
	owner := s.Owner(w)
	for _, old := range s.ActiveWorkloads(s.Project(w.Project)) {
		samePath := func(v Volume) bool { return slices.Contains(pathsOf(w.Spec.Container.Volumes), v.Path) }
		if s.Workload(owner, old.Service) == nil && slices.ContainsFunc(old.Spec.Container.Volumes, samePath) &&
			(found == nil || old.Spec.SharesVolume(w.Spec) && !(s.Has(feature.ReplacedData) && resemblesMore(found, old, w))) {
			found = old
		}
		if found == nil && s.Workload(owner, old.Service) == nil && s.Has(feature.ReplacedData) &&
			(w.takesUnmanagedData(old) || old.HasUnmanagedData() && unmanagedChange(old, w) != "") {
			found = old
		}
	}
	return found
}
