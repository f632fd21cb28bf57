package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// holdsData reports whether the mount is a writable host path or driver volume. Kontiki neither copies nor moves its content.
func (m Mount) holdsData() bool {
	return !m.ReadOnly && (m.Type == MountDriver || m.Type == MountHost && m.hostRight() != rightDockerSocket)
}

// HasUnmanagedData reports whether the workload's only replica keeps a database, or a VOLUME path of its image, in a host path or
// driver volume. On another node it could start without that data, or write to it while the old container still does.
func (d *Deployment) HasUnmanagedData() bool {
	if !d.IsImage() || d.OneShot || d.Spec.Container.Overlap || d.Spec.Replicas != 1 && d.Spec.Replicas != ReplicasAuto {
		return false
	}
	declared, _ := d.declared()
	return slices.ContainsFunc(d.Spec.Container.Options().Mounts, func(m Mount) bool {
		return m.holdsData() && (slices.Contains(declared, m.Target) || d.DatabaseEngine() != "")
	})
}

// UnmanagedDataNodes returns the nodes, other than leaving ones, on which the workload's service has its data; see HasUnmanagedData.
func (s *State) UnmanagedDataNodes(w *Deployment) []string {
	if !w.HasUnmanagedData() {
		return nil
	}
	live := s.ActiveFor(w)
	if live == nil || !live.HasUnmanagedData() {
		return nil
	}
	nodes := live.nodes()
	if len(nodes) == 0 && live.Stopped {
		nodes = slices.Clone(live.Targets)
	}
	return slices.DeleteFunc(nodes, func(n string) bool { return !s.staying(n) })
}

// unmanagedChange is like VolumeChange for a host path or driver volume that next replaces with a new volume.
func unmanagedChange(live, next *Deployment) string {
	after := next.Spec.Container.Options().Mounts
	for _, old := range live.Spec.Container.Options().Mounts {
		if !old.holdsData() {
			continue
		}
		if i := slices.IndexFunc(after, func(m Mount) bool { return m.Target == old.Target }); i >= 0 {
			m := after[i] // the options of the local driver name its data, but a plugin may go by the volume's name
			if m.Type == MountDriver && m.Driver != "" && m.Driver != "local" && (m.Source != old.Source || m.Driver != old.Driver || !maps.Equal(m.Options, old.Options)) {
				return fmt.Sprintf("the data at %s is in %q, but another name, driver or option creates a new volume", old.Target, old.Source)
			}
			continue
		}
		for _, v := range next.Spec.Container.Volumes {
			if strings.HasPrefix(v.Path+"/", old.Target+"/") && !live.mounts(v.Name) {
				return fmt.Sprintf("the data at %s is in the host path or driver volume %q, but the new deployment mounts a new volume at %s", old.Target, old.Source, v.Path)
			}
		}
	}
	return ""
}
