package api

import (
	"slices"

	"kontiki/fsm"
)

// Trash lists deleted volume data that can still be recovered.
type Trash struct {
	Items []TrashEntry `json:"items"` // oldest first
	// Limited is set if the caller has no role on the whole cluster, so Items omits any entries of other and deleted projects.
	Limited bool `json:"limited,omitempty"`
}

// TrashEntry is the deleted data of one volume on one node.
type TrashEntry struct {
	fsm.TrashEntry
	// ProjectDeleted reports whether the project that had the data has been deleted. Only callers with a role on the whole
	// cluster have access to such entries.
	ProjectDeleted bool `json:"project_deleted,omitempty"`
	// Variables names the variables that the project had when it was deleted, or that were replaced with the volume, sorted. Restoring the entry also restores
	// them; see TrashRestore.KeepVariables.
	Variables []string `json:"variables,omitempty"`
	// Unreachable is set if the node with the data is away or lost.
	Unreachable bool `json:"unreachable,omitempty"`
	// UndoesDeletion is set on the entries to restore for a deleted project. Of a replicated database's copies, only the best available one has it.
	UndoesDeletion bool `json:"undoes_deletion,omitempty"`
	// OtherSnapshots is set if a new project with the name has its own snapshots. A restore then discards Snapshot, and the backups
	// of the deleted project do not find the new project's snapshots.
	OtherSnapshots bool `json:"other_snapshots,omitempty"`
}

// Deletion returns the entries that restore the volumes which were deleted with e's project at the same time as e.
func (t Trash) Deletion(e TrashEntry) []TrashEntry {
	return slices.DeleteFunc(slices.Clone(t.Items), func(o TrashEntry) bool {
		return !o.UndoesDeletion || o.Project != e.Project || o.CreateIndex != e.CreateIndex
	})
}

// Substitute returns the other copy of e's replicated database that should be restored in place of e, or nil.
func (t Trash) Substitute(e TrashEntry) *TrashEntry {
	for _, o := range t.Deletion(e) {
		if o.Name == e.Name && e.WasCurrent() && !e.UndoesDeletion {
			return &o
		}
	}
	return nil
}

// TrashRestore is a request to make trash entries the volumes of their project again.
type TrashRestore struct {
	IDs     []string `json:"ids"`
	Confirm string   `json:"confirm"` // must be the project's name
	// KeepVariables keeps the project's variables, and discards deleted ones of the same names.
	KeepVariables bool `json:"keep_variables,omitempty"`
	// ReplaceVariables restores the deleted ones instead, and keeps the project's values with its volumes in the trash. It requires
	// that all of the current volumes are replaced. Without either, such a restore is refused.
	ReplaceVariables bool `json:"replace_variables,omitempty"`
}

// VolumeDelete is a request to move a volume to the trash.
type VolumeDelete struct {
	Name    string `json:"name"`
	Node    string `json:"node,omitempty"` // empty selects every node
	Confirm string `json:"confirm"`        // must be the project's name
}

// VolumeDeletePlan lists the data that deleting a project or a volume affects.
type VolumeDeletePlan struct {
	Items []DeletedVolume `json:"items"`
	// Permanent is set if the data would not go to the trash: the project is a preview, or the cluster's upgrade is unfinished.
	Permanent bool `json:"permanent,omitempty"`
	// ServesS3 is set if the project serves the S3 endpoint that stores the cluster's backups or snapshots.
	ServesS3 bool `json:"serves_s3,omitempty"`
	// Limited is set if the caller could not restore the deleted project's volumes, which requires the operator role on the whole cluster.
	Limited bool `json:"limited,omitempty"`
	// Digest identifies what deleting the project would delete. A deletion with this plan_digest fails with errs.Conflict if that
	// has changed. It is omitted for one volume, and until the cluster's upgrade is finished.
	Digest string `json:"digest,omitempty"`
}

// DeletedVolume is a volume in a VolumeDeletePlan.
type DeletedVolume struct {
	Name    string `json:"name"`
	Node    string `json:"node"`
	Path    string `json:"path,omitempty"`
	Stale   bool   `json:"stale,omitempty"`
	Missing bool   `json:"missing,omitempty"`
	// Unreachable is set if the node is away, lost or did not respond, and no reachable standby has the data. Unless the node
	// returns, the trash then has only Snapshot.
	Unreachable bool `json:"unreachable,omitempty"`
	// CanFailOver is set if a failover would recover newer data of the unreachable volume than Snapshot has.
	CanFailOver bool `json:"can_fail_over,omitempty"`
	// Snapshot is the number of the snapshot that the trash keeps on other nodes when the project is deleted, or 0.
	Snapshot   uint64   `json:"snapshot,omitempty"`
	SnapshotAt fsm.Time `json:"snapshot_at,omitzero"`
	// WALArchived is set if deleting the project deletes the nodes' archive of the volume's database, which has the commits after Snapshot.
	WALArchived bool `json:"wal_archived,omitempty"`
	// Standbys lists the nodes that have a standby's copy of the volume. The copies go to the trash with their project, and
	// otherwise become stale volumes.
	Standbys []string `json:"standbys,omitempty"`
	// Size is the number of bytes of data. If the node did not measure it in time, it is taken from the newest snapshot and
	// Estimated is set. Without a snapshot it is then nil.
	Size      *int64 `json:"size,omitempty"`
	Estimated bool   `json:"estimated,omitempty"`
}
