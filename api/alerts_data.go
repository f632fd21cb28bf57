package api

import (
	"slices"

	"kontiki/fsm"
)

// Kinds of alerts about what is about to happen to a project's volumes and the services that use them.
const (
	AlertFailoverPending = "failover_pending"        // an automatic failover starts unless the node returns
	AlertLeaseExpiring   = "failover_lease_expiring" // services stop, or have stopped, for lack of a quorum
	AlertSnapshotDamaged = "snapshot_damaged"        // a copy of a snapshot is damaged
)

// Kinds of alerts about data in a container's own file system.
const (
	AlertDatabaseOutsideVolume = "database_outside_volume" // a container has a database or uploads there
	AlertContainerDataSaved    = "container_data_saved"    // the trash has such data from a removed container, or a failed deployment's volume
	AlertContainerDataLost     = "container_data_lost"     // such data could not be saved
)

// AlertOutOfMemory is the kind of the alert about a process of a live service that the kernel has killed.
const AlertOutOfMemory = "container_out_of_memory"

// AlertDatabaseConverted is the kind of the alert about a database whose files a failed or cancelled deployment may have converted.
const AlertDatabaseConverted = "database_converted"

// Kinds of alerts about replicated databases. Their object is the project and the service, separated by a slash.
const (
	AlertDatabaseUnavailable = "database_unavailable"    // there is no primary, or no standby to acknowledge commits
	AlertDatabaseUnprotected = "database_unprotected"    // the loss of a node would stop writes or lose commits
	AlertDatabaseFailedOver  = "database_failed_over"    // a primary has failed recently
	AlertDatabaseLagging     = "database_lagging"        // a standby has much WAL to replay
	AlertDatabaseMember      = "database_member_failing" // a member is refused, damaged or short of disk space
)

// IsEventAlert reports whether alerts of a kind report a past event, such as a loss of data, rather than a condition. They resolve
// when they expire, so they still need attention afterwards.
func IsEventAlert(kind string) bool {
	return slices.Contains([]string{fsm.AlertFailedOver, AlertDatabaseFailedOver, AlertContainerDataLost, "volume_rolled_back", AlertWALGap, AlertWALReplayIncomplete}, kind)
}

// DataAlerts returns a project's alerts about failovers, missing or emptied volumes, damaged snapshots, databases, memory and error rates, which its health does not show.
func DataAlerts(all []Alert, project string) []Alert {
	kinds := []string{AlertFailoverPending, AlertLeaseExpiring, AlertSnapshotDamaged, AlertDatabaseOutsideVolume, AlertContainerDataSaved, AlertContainerDataLost, AlertWALFailing, AlertWALGap, "failover_blocked", "volume_missing",
		"volume_shrunk", "volume_rolled_back", AlertWALReplayIncomplete, AlertDatabaseFailedOver, AlertDatabaseLagging, AlertDatabaseMember, AlertErrorRate, AlertOutOfMemory, AlertDatabaseConverted}
	return slices.DeleteFunc(slices.Clone(all), func(a Alert) bool { return a.Project != project || !slices.Contains(kinds, a.Kind) })
}
