package deploy

import (
	"slices"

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
		for _, u := range after {
			if slices.ContainsFunc(old.Keeping().Spec.Container.Volumes, func(v fsm.Volume) bool { return v.Name == u.Name }) && u.Kind == fsm.UsedByService {
				modes = append(modes, u.Postgres)
			}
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
