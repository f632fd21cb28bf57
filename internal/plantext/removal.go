package plantext

import (
	"strings"

	"kontiki/api"
)

// NodeRemoval returns the warnings about data and work that do not move with the replicas of a removed node.
func NodeRemoval(has api.PeerRemoval, plan api.DrainPlan) []Line {
	var b lines
	warn := func(names []string, format string) {
		if len(names) > 0 {
			b.add(Warning, format, strings.Join(names, ", "))
		}
	}
	warn(has.Current, "the current data of these volumes is on this node, and cannot be moved, snapshotted or backed up once the removal has begun: %s")
	warn(has.Stale, "these stale volumes can no longer be restored: %s")
	warn(has.Trash, "these trash entries lose their volumes; only those with a snapshot on another node remain, with their variables: %s. To export them first, see kontiki volume trash list")
	warn(has.Unmanaged, "these stopped services will start on another node, which must have the data of their host path or driver volume: %s")
	warn(has.Uncopied, "only one node remains, so the snapshots of these projects will have no copy elsewhere unless you set snapshots_to: %s")
	warn(plan.Jobs, "a reachable node stays until the runs of these jobs have finished, or you stop them with kontiki jobs cancel: %s")
	if has.Backups > 0 {
		b.add(Warning, "this node has written backups to the backup directory. If that is not shared, copy them, and run kontiki backup now after the removal")
	}
	if plan.Unchecked {
		b.add(Warning, "node %s has not reported recently, so its containers cannot be checked for data outside volumes, which would be lost", plan.Node)
	}
	for _, m := range plan.Moves {
		if m.Role != "" && len(m.To) == 0 && len(m.Stay) < 2 {
			b.add(Warning, "a reachable node stays until two other nodes have the replicated database of project %s. To keep one node, first turn replication off", m.Project)
		}
		if m.Unmanaged && m.StaysWith == "" {
			b.add(Warning, "project %s restarts on another node, which must have the data of its host path or driver volume", m.Project)
		}
		if len(m.Folders) > 0 && (!m.Volumes || m.Unmanaged && m.StaysWith != "") {
			b.add(Warning, "project %s loses its changes to %s, which do not move to another node", m.Project, strings.Join(m.Folders, ", "))
		}
		if m.Databases != "" {
			b.add(Warning, "project %s loses its data outside volumes: %s. Save it first with kontiki cp", m.Project, m.Databases)
		}
	}
	return b
}
