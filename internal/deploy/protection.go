package deploy

import (
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// lostSupervision warns of the live databases whose volumes a service in after uses without their replication or WAL archive. It compares
// volumes, because a service may be renamed.
func lostSupervision(s *fsm.State, live *fsm.Deployment, after []fsm.VolumeUse) (out changeList) {
	for _, old := range s.Workloads(live) {
		if !old.Supervised() || old.Attached != "" || old.Replica > 0 {
			continue
		}
		var modes []fsm.PostgresMode
		var renamed string
		for _, u := range after {
			if other := s.Workload(live, u.Service); other != nil && other.Service != old.Service && other.Supervised() {
				continue // two databases can share a volume, such as one for dumps
			}
			if slices.ContainsFunc(old.Keeping().Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == u.Name }) && u.Kind == fsm.UsedByService {
				if modes = append(modes, u.Postgres); old.Replicated() && u.Postgres == fsm.PostgresReplicated && u.Service != old.Service {
					renamed = u.Service
				}
			}
		}
		if renamed != "" {
			out.add(api.PlanUpdate, true, old.Service, "rename the replicated service %s to %s, which replaces its standbys: it cannot fail over until they have copied the data again", old.Service, renamed)
		}
		if len(modes) == 0 || slices.Contains(modes, fsm.PostgresReplicated) { // the removal of a service or volume has its own warning
			continue
		}
		if old.Replicated() {
			out.add(api.PlanUpdate, true, old.Service, "end the replication of service %s, and restart it with the primary's data", old.Service)
		}
		if !slices.Contains(modes, fsm.PostgresArchived) {
			out.add(api.PlanUpdate, true, old.Service, "stop archiving the WAL of service %s: point-in-time recovery ends", old.Service)
		}
	}
	return out
}

// OmittedByHook warns if spec's snapshot hook is about to replace several volumes in scheduled snapshots, because a dump rarely has
// more than one. live may be nil.
func OmittedByHook(s *fsm.State, live *fsm.Deployment, spec fsm.Spec, after []fsm.VolumeUse) []api.PlanChange {
	var before []string
	if live != nil {
		before = omitted(live.Spec.Snapshots.Hook, s.VolumeUses(live))
	}
	names := omitted(spec.Snapshots.Hook, after)
	if len(names) < 2 || !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(before, name) }) {
		return nil
	}
	return []api.PlanChange{{Action: api.PlanUpdate, Kind: api.ChangeVolume, Warning: true,
		Message: "scheduled snapshots will omit the volumes " + strings.Join(names, ", ") + ": the snapshot hook must save all of their data"}}
}

// omitted returns the other volumes that the service of a hook writes to. hook may be nil.
func omitted(hook *fsm.SnapshotHook, uses []fsm.VolumeUse) (names []string) {
	writes := func(u fsm.VolumeUse) bool { return u.Kind == fsm.UsedByService && !u.ReadOnly && !u.IfExists }
	i := slices.IndexFunc(uses, func(u fsm.VolumeUse) bool { return hook != nil && u.Name == hook.Volume && writes(u) })
	for _, u := range uses {
		if i >= 0 && u.Service == uses[i].Service && u.Name != hook.Volume && writes(u) && !slices.Contains(names, u.Name) {
			names = append(names, u.Name)
		}
	}
	return names
}

// lostProtection warns if a project with volumes loses its snapshot schedule or automatic failover, such as with a missing project file.
func lostProtection(p *fsm.Project, before, after fsm.Spec, unread ...api.ChangeKind) (out []api.PlanChange) {
	warn := func(key, message string) {
		if slices.Contains(unread, api.ChangeSetting) {
			message += " (unless kontiki.yaml sets it)"
		}
		out = append(out, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeSetting, Name: key, Warning: true, Message: message})
	}
	switch {
	case len(p.Volumes) == 0:
		return nil
	case after.Snapshots.Enabled():
	case p.SnapshotsByDefault(after) && before.Snapshots.Enabled():
		warn("snapshots", "replace the snapshot schedule with the default one")
	case !p.SnapshotsByDefault(after) && (before.Snapshots.Enabled() || p.SnapshotsByDefault(before)):
		warn("snapshots", "turn off scheduled snapshots")
	}
	if before.Failover.Enabled() && !after.Failover.Enabled() {
		warn("failover", "turn off automatic failover")
	}
	return out
}
