package api

import (
	"slices"

	"kontiki/fsm"
)

// Volumes lists the volumes of one project or of all projects.
type Volumes struct {
	Items []Volume `json:"items"` // sorted by project, name and node
	// Stale lists the data that nodes still have of volumes that were moved or failed over, oldest first.
	Stale []StaleVolume `json:"stale,omitempty"`
	// UsesTrash reports whether the project's volumes would go to the trash if it were deleted.
	UsesTrash bool `json:"uses_trash,omitempty"`
	// Move is the project's current or most recent move, until the next restore.
	Move *VolumeMove `json:"move,omitempty"`
	// Change is set if a deployment was rejected because its volume paths differ from the live deployment's, so that it
	// would have started without the existing data.
	Change *VolumeChange `json:"change,omitempty"`
}

// The values of Volume.Status.
const (
	VolumeInUse     = "in_use"    // a live deployment, or a job that is not stopped, mounts the volume
	VolumeUnused    = "unused"    // the volume is kept for a rollback or a later deployment, and is not checked until then
	VolumeMissing   = "missing"   // containers that need the volume are not started
	VolumeRestoring = "restoring" // the volume is missing, and its node has yet to write or verify the restored data
)

// Volume is a volume of a project on one node.
type Volume struct {
	Project  string   `json:"project"`
	Services []string `json:"services,omitempty"` // the services of the live deployment that mount the volume
	Name     string   `json:"name"`
	Node     string   `json:"node"`
	Path     string   `json:"path,omitempty"` // path at which the volume was last mounted
	Status   string   `json:"status"`
	// Needed reports whether a live deployment mounts a volume of this name.
	Needed    bool     `json:"needed"`
	Reason    string   `json:"reason,omitempty"` // why the volume is missing
	MissingAt fsm.Time `json:"missing_at,omitzero"`
	// RestoreError is why the automatic restore of a missing volume has failed or cannot start. It is retried.
	RestoreError string `json:"restore_error,omitempty"`
	// RestoreCopy is the command that restores a missing or unreachable volume from another copy of its replicated database in the trash.
	RestoreCopy string `json:"restore_copy,omitempty"`
	// RestoreSteps is set if the automatic restore waits for a user, and says what to do.
	RestoreSteps string `json:"restore_steps,omitempty"`
	// Snapshot is the newest snapshot of the volume that can be restored.
	Snapshot *fsm.VolumeSnapshot `json:"snapshot,omitempty"`
	// SkippedSnapshot is the number of a newer snapshot than Snapshot whose only copy is in a bucket that is no longer configured.
	SkippedSnapshot uint64 `json:"skipped_snapshot,omitempty"`
	// ReplicatedSnapshot is the newest snapshot that would survive the loss of the volume's node.
	ReplicatedSnapshot *fsm.VolumeSnapshot `json:"replicated_snapshot,omitempty"`
	// WALArchived is set if a failover is expected to roll the volume's database forward from ReplicatedSnapshot, to its last archived commit.
	WALArchived bool `json:"wal_archived,omitempty"`
	// OpenedBy is the database that would open any data that is restored into the volume, if there is one.
	OpenedBy fsm.VolumeWriter `json:"opened_by,omitzero"`
	// RollForward is the command that restores the database in a missing volume with the archived commits that Snapshot lacks.
	RollForward string `json:"roll_forward,omitempty"`
	// Standbys lists the reachable nodes that replicate the volume, if it is the primary's of a replicated database.
	Standbys []string `json:"standbys,omitempty"`
	// Size is the number of bytes of data, as measured by Snapshot. It is unknown without a snapshot.
	Size int64 `json:"size,omitempty"`
	// Manual says how to restore a missing volume manually: on the volume's node or, if that node was removed, on any node
	// with a Docker engine.
	Manual []ManualVolume `json:"manual,omitempty"`
}

// Lost reports whether the volume is missing, with or without a restore in progress.
func (v Volume) Lost() bool { return v.Status == VolumeMissing || v.Status == VolumeRestoring }

// SurvivesNode reports whether the volume's standbys have every acknowledged commit between them.
func (v Volume) SurvivesNode() bool { return len(v.Standbys) == fsm.DatabaseGroupSize-1 }

// CopiesElsewhere returns where ReplicatedSnapshot is stored, apart from the volume's own node.
func (v Volume) CopiesElsewhere() []string {
	if v.ReplicatedSnapshot == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(v.ReplicatedSnapshot.Locations()), func(at string) bool { return at == v.Node })
}

// StaleVolume is a node's data from before a volume was reassigned. It is never used again, and is kept until it is deleted.
type StaleVolume struct {
	fsm.StaleVolume
	DockerVolume string `json:"docker_volume,omitempty"` // the Docker volume on the node that holds the data
}

// VolumeDeleteStale is a request to permanently delete a stale volume.
type VolumeDeleteStale struct {
	Name       string `json:"name"`
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`
	Confirm    string `json:"confirm"` // must be the project's name
}

// ManualVolume is the Docker volume into which an operator can copy the data of a missing volume.
type ManualVolume struct {
	Node         string `json:"node"`
	DockerVolume string `json:"docker_volume"`
	Command      string `json:"command"` // command that creates the volume when run on that node's machine
}

// VolumeChange is a change of volume paths that needs an operator's consent.
type VolumeChange struct {
	Deployment  string `json:"deployment"` // ID of the refused deployment
	Number      uint64 `json:"number"`
	Description string `json:"description"`
	Accepted    bool   `json:"accepted"`
	// MajorVersion is set if the deployment keeps the data, and opens it with another major version of PostgreSQL.
	MajorVersion bool `json:"major_version,omitempty"`
	// Distribution is set if it opens the data with PostgreSQL on another distribution, whose C library may sort text differently.
	Distribution bool `json:"distribution,omitempty"`
}

// VolumeSelector selects missing volumes of a project. An empty field matches all.
type VolumeSelector struct {
	Name string `json:"name,omitempty"`
	Node string `json:"node,omitempty"`
}

// VolumeAcceptEmpty is a request to replace missing volumes with empty ones, abandoning their data.
type VolumeAcceptEmpty struct {
	VolumeSelector
	Confirm string `json:"confirm"` // must be the project's name, as confirmation
}

// VolumeAdopt confirms that missing volumes were restored manually.
type VolumeAdopt struct {
	VolumeSelector
	To string `json:"to,omitempty"` // the node that has the volumes now; required if their original node was removed
}

// VolumeAcceptChange accepts the volume paths of a refused deployment.
type VolumeAcceptChange struct {
	Deployment string `json:"deployment"` // ID of the refused deployment, from VolumeChange
}
