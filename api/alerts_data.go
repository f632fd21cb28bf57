package api

import "slices"

// Kinds of alerts about what is about to happen to a project's volumes and the services that use them.
const (
	AlertFailoverPending = "failover_pending"        // an automatic failover starts unless the node returns
	AlertLeaseExpiring   = "failover_lease_expiring" // services stop, or have stopped, for lack of a quorum
	AlertSnapshotDamaged = "snapshot_damaged"        // a copy of a snapshot is damaged
)

// Kinds of alerts about data in a container's own file system.
const (
	AlertDatabaseOutsideVolume = "database_outside_volume" // a running container has a database or uploads there
	AlertContainerDataSaved    = "container_data_saved"    // the trash has such data from a removed container
)

// DataAlerts returns a project's alerts about failovers, damaged snapshots and databases outside volumes, which its health does not show.
func DataAlerts(all []Alert, project string) []Alert {
	kinds := []string{AlertFailoverPending, AlertLeaseExpiring, AlertSnapshotDamaged, AlertDatabaseOutsideVolume, AlertContainerDataSaved, AlertWALFailing, AlertWALGap, "failover_blocked"}
	return slices.DeleteFunc(slices.Clone(all), func(a Alert) bool { return a.Project != project || !slices.Contains(kinds, a.Kind) })
}
