package compose

import (
	"maps"
	"path"
	"slices"
	"strings"

	"kontiki/fsm"
)

// On a single host, mounts share their files if their paths overlap. The warnings here name the mounts that no longer do.

// warnOfUnsharedMounts checks the service's host paths, driver volumes and copies from the source.
func (s *service) warnOfUnsharedMounts() {
	at := s.at("volumes")
	for _, m := range s.compose.Mounts {
		source := m.BindDevice()
		switch {
		case source != "" && !path.IsAbs(source):
			if !s.Partial { // a variable of the project may supply the path
				s.warn(at, "the device %s of volume %s is relative to the Docker daemon's directory, not to the project. Use an absolute path, or remove driver_opts", source, m.Source)
			}
			continue
		case m.Type == fsm.MountHost || m.Type == fsm.MountTree:
			source = m.Source
		}
		if (m.BindDevice() != "" || m.Type == fsm.MountDriver && m.Options["type"] == "tmpfs") && !m.ReadOnly && s.sharesDriverVolume(m) {
			s.warn(at, "each node has its own volume %s, and its services can run on different nodes. Remove driver_opts, or constrain them to one node", m.Source)
		}
		if source == "" || source == "." || systemPath.MatchString(source) {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(s.volumes)) {
			folder := s.volumes[name]
			overlaps := strings.HasPrefix(folder+"/", source+"/") || strings.HasPrefix(source, folder+"/")
			if overlaps && name == uniqueName(folder) && !slices.ContainsFunc(s.spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == name }) {
				s.warn(at, "the mount of %s does not have the files that other services write to %s, which is the volume %s. If the service needs them, mount exactly that folder", source, folder, name)
			}
		}
	}
}

// sharesDriverVolume reports whether another service mounts the driver volume m, and nothing keeps s on one node.
func (s *service) sharesDriverVolume(m fsm.Mount) bool {
	constrained := s.in.Deploy != nil && len(s.in.Deploy.Placement.Constraints) > 0
	return !constrained && slices.ContainsFunc(s.services, func(other *service) bool {
		return other != s && slices.ContainsFunc(other.compose.Mounts, func(o fsm.Mount) bool { return o.Type == m.Type && o.Source == m.Source })
	})
}
