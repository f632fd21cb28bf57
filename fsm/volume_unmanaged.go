package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// holdsData reports whether the mount is a writable host path or driver volume. Kontiki neither copies nor moves its content.
func (m Mount) holdsData() bool { return !m.ReadOnly && m.isUnmanaged() }

func (m Mount) isUnmanaged() bool {
	return m.Type == MountDriver || m.Type == MountHost && m.hostRight() != rightDockerSocket
}

// HasUnmanagedData reports whether the workload's only replica keeps a database, or a VOLUME path of its image, in a host path or
// driver volume. On another node it could start without that data, or write to it while the old container still does.
func (d *Deployment) HasUnmanagedData() bool {
	if !d.IsImage() || d.OneShot || d.Spec.Container.Overlap || d.Spec.Replicas != 1 && d.Spec.Replicas != ReplicasAuto {
		return false
	}
	declared, _ := d.declared()
	engine := d.DatabaseEngine()
	inData := func(path string) bool { return strings.HasPrefix(path+"/", dataDirectories[engine]+"/") }
	// Beside a volume for the data directory, a mount at another path may hold only dumps.
	inVolume := slices.ContainsFunc(d.Spec.Container.NamedVolumes(), func(v Volume) bool { return !v.ReadOnly && inData(v.Path) })
	return slices.ContainsFunc(d.Spec.Container.Options().Mounts, func(m Mount) bool {
		return m.holdsData() && (slices.Contains(declared, m.Target) || engine != "" && (!inVolume || inData(m.Target)))
	})
}

// UnmanagedPaths returns the paths in the container that may hold the data that HasUnmanagedData reports.
func (d *Deployment) UnmanagedPaths() (paths []string) {
	for _, m := range d.Spec.Container.Options().Mounts {
		if m.holdsData() && d.HasUnmanagedData() {
			paths = append(paths, m.Target)
		}
	}
	return paths
}

// takesUnmanagedData reports whether d mounts the host path or driver volume in which old keeps its data.
func (d *Deployment) takesUnmanagedData(old *Deployment) bool {
	return old.HasUnmanagedData() && d.sharesUnmanaged(old)
}

// sharesUnmanaged reports whether both workloads can write to the same host path or driver volume.
func (d *Deployment) sharesUnmanaged(old *Deployment) bool { return d.takesOverMount(old, nil) }

// takesOverMount is like sharesUnmanaged, but ignores what next, the successor of old, keeps. next may be nil.
func (d *Deployment) takesOverMount(old, next *Deployment) bool {
	return slices.ContainsFunc(old.Spec.Container.Options().Mounts, func(m Mount) bool {
		same := func(o Mount) bool { return o.holdsData() && o.Type == m.Type && o.Source == m.Source }
		return m.holdsData() && slices.ContainsFunc(d.Spec.Container.Options().Mounts, same) && (next == nil || !slices.ContainsFunc(next.Spec.Container.Options().Mounts, same))
	})
}

// UnmanagedDataNodes returns the nodes on which the workload must run, because its service, also under an earlier name, has its data there;
// see HasUnmanagedData. A constraint releases it only from a node that is lost or where it is stopped, since no node waits for the
// containers of another to stop.
func (s *State) UnmanagedDataNodes(w *Deployment) (nodes []string) {
	if !w.HasUnmanagedData() {
		return nil
	}
	for _, live := range append(s.Displaced(w), s.ActiveFor(w)) {
		if live == nil || !live.HasUnmanagedData() || live.Service != w.Service && !w.sharesUnmanaged(live) && !live.Spec.SharesVolume(w.Spec) {
			continue
		}
		for n := range s.Nodes() {
			runs := live.Serves(n.ID) && n.State != NodeLost
			stores := live.Serves(n.ID) || live.Stopped && slices.Contains(live.Targets, n.ID) && n.State != NodeLeaving
			if runs || stores && w.Scheduling.Unmet(n) == "" {
				nodes = with(nodes, n.ID)
			}
		}
	}
	if len(nodes) == 0 && !w.Preview && (w.Status == "" || !w.Status.Terminal()) {
		return s.formerDataNodes(w)
	}
	return nodes
}

// MountsDataOf reports whether d mounts, even read-only, some of the host path or driver volume that keeps owner on its node.
func (d *Deployment) MountsDataOf(owner *Deployment) bool {
	within := func(a, b Mount) bool { return strings.HasPrefix(a.Source+"/", strings.TrimSuffix(b.Source, "/")+"/") }
	return slices.ContainsFunc(d.Spec.Container.Options().Mounts, func(m Mount) bool {
		return m.isUnmanaged() && !IsTimeZoneFile(m.Source) && slices.ContainsFunc(owner.Spec.Container.Options().Mounts, func(o Mount) bool {
			return o.holdsData() && !IsTimeZoneFile(o.Source) && o.Type == m.Type && (within(m, o) || within(o, m))
		})
	}) && owner.HasUnmanagedData()
}

// MountedDataNodes returns the nodes of the services whose data a job or one-shot service mounts; see MountsDataOf. On another node it
// would succeed on the wrong files. Its own volumes, shared files and constraints take precedence. planned has the assignments that
// are not yet in the state, by workload.
func (s *State) MountedDataNodes(w *Deployment, planned map[string]Assignment) (nodes []string) {
	if len(w.Spec.Container.Options().Mounts) == 0 || w.Spec.Replicas == ReplicasAll || !s.Has(feature.JobVolumes) ||
		len(s.VolumeNodes(w)) > 0 || w.OneShot && !w.IsJob() && w.isGrouped() {
		return nil
	}
	for _, owner := range s.Workloads(s.Owner(w)) {
		if !w.MountsDataOf(owner) {
			continue
		}
		homes := s.UnmanagedDataNodes(owner)
		if a, ok := planned[owner.ID]; ok {
			homes = a.Nodes
		} else if len(homes) == 0 && owner.Status == StatusRunning && !owner.Unplaced { // the service is new, or moves
			homes = owner.Targets
		}
		for _, id := range homes {
			if s.staying(id) && w.Scheduling.Unmet(s.Node(id)) == "" {
				nodes = with(nodes, id)
			}
		}
	}
	return nodes
}

// StopCommand returns the command that stops the workload's service.
func (d *Deployment) StopCommand() string {
	return strings.TrimSpace("kontiki stop " + d.Project + " " + d.Service)
}

// checkUnmanagedData refuses to remove a ready node while a service uses such data there, because its replacement would start beside it.
func (s *State) checkUnmanagedData(node string) error {
	if !s.Has(feature.ReplacedData) || !s.isReady(node) {
		return nil
	}
	for d := range s.DeploymentsIn(StatusActive) {
		if d.Serves(node) && d.HasUnmanagedData() {
			return errs.New(errs.Conflict, "cannot remove %q: %s of project %s has its data in a host path or driver volume there", node, d.DisplayName(), d.Project).
				WithHint("run `%s`, provide the data on the other nodes, remove the node, and start the service again", d.StopCommand())
		}
	}
	return nil
}

// unmanagedChange is like VolumeChange for a host path or driver volume that next replaces with a new volume, or the reverse.
func unmanagedChange(live, next *Deployment) string {
	after := next.Spec.Container.Options().Mounts
	for _, v := range live.Spec.Container.Volumes {
		if i := slices.IndexFunc(after, func(m Mount) bool { return m.isUnmanaged() && m.Target == v.Path }); i >= 0 && !v.ReadOnly {
			return fmt.Sprintf("the data at %s is in a volume, but the new deployment mounts the host path or driver volume %q there", v.Path, after[i].Source)
		}
	}
	for _, old := range live.Spec.Container.Options().Mounts {
		if !old.isUnmanaged() {
			continue
		}
		if i := slices.IndexFunc(after, func(m Mount) bool { return m.Target == old.Target }); i >= 0 {
			m := after[i] // the options of the local driver name its data, but a plugin may go by the volume's name
			if !old.ReadOnly && m.Type == MountDriver && m.Driver != "" && m.Driver != "local" && (m.Source != old.Source || m.Driver != old.Driver || !maps.Equal(m.Options, old.Options)) {
				return fmt.Sprintf("the data at %s is in %q, but another name, driver or option creates a new volume", old.Target, old.Source)
			}
			continue
		}
		for _, v := range next.Spec.Container.Volumes {
			if (v.Path == old.Target || !old.ReadOnly && strings.HasPrefix(v.Path, old.Target+"/")) && !live.mounts(v.Name) {
				return fmt.Sprintf("the data at %s is in the host path or driver volume %q, but the new deployment mounts a new volume at %s", old.Target, old.Source, v.Path)
			}
		}
	}
	return ""
}

// MayHaveData reports whether the workload uses volumes, host paths or other host resources, or source files that it
// shares or writes to.
func (d *Deployment) MayHaveData() bool {
	return len(d.Keeping().Spec.Container.Volumes)+len(d.Spec.HostRights())+len(d.Spec.WritableFolders())+len(d.Spec.SharedFiles()) > 0 || d.HasUnmanagedData()
}
