package fsm

// Project is one site or service, identified by its name.
type Project struct {
	Name       string            `json:"name"`
	Domains    []string          `json:"domains,omitempty"`  // custom domains, sorted
	Metadata   map[string]string `json:"metadata,omitempty"` // user-defined
	Env        map[string]Sealed `json:"env,omitempty"`      // variables for all future deployments
	Hook       *Hook             `json:"hook,omitempty"`
	Health     Condition         `json:"health,omitzero"`  // health of the live deployment
	Active     string            `json:"active,omitempty"` // ID of the live deployment
	NextNumber uint64            `json:"next_number"`
	// EnvChanged records the last change to each variable, by name; from Level6 on. The entry of a removed variable is kept
	// for at least keepRemovedEnv.
	EnvChanged map[string]EnvChange `json:"env_changed,omitempty"`
	// Maintenance is nil unless the project is in maintenance mode.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// Volumes are the recorded volumes, sorted by name and node; from Level8 on. Use State.Volumes to read them.
	Volumes []VolumeRecord `json:"volumes,omitempty"`
	// Recovered is set once the project has been restored from a backup, or has got a deleted project's volume from the trash.
	Recovered bool `json:"-" cbor:"recovered,omitempty" level:"9,optional"`
	// VolumeWriters has an entry for each of the Volumes that is known to hold the data of a database, by name.
	VolumeWriters map[string]VolumeWriter `json:"-" cbor:"volume_writers,omitempty" level:"9,optional"`
	// VolumeGenerations has an entry for each volume and node whose data has been set aside, and StaleVolumes lists that
	// data, oldest first, until it is deleted.
	VolumeGenerations []VolumeGeneration `json:"volume_generations,omitempty"`
	StaleVolumes      []StaleVolume      `json:"stale_volumes,omitempty"`
	// VolumeChange is the ID of a deployment that was refused because it changes the volume paths, and whose paths an
	// operator has since accepted; see State.CheckVolumeChange.
	VolumeChange string `json:"volume_change,omitempty"`
	// DefaultSnapshots is set for projects created from Level9 on, except previews, and by the first attached database.
	// Their volumes are snapshotted hourly and before each migration, unless the deployment configures a schedule or turns snapshots off.
	DefaultSnapshots bool `json:"default_snapshots,omitempty" level:"9,optional"`
	// SnapshotKey encrypts the snapshots of the project's volumes. It is created with the first one.
	SnapshotKey *Sealed `json:"snapshot_key,omitempty"`
	// SnapshotKeyFrom is the CreateIndex of the deleted project whose key this is. After a key rotation, equal keys look different.
	SnapshotKeyFrom uint64 `json:"-" cbor:"snapshot_key_from,omitempty" level:"9,optional"`
	// LastSnapshot is the number of the newest snapshot.
	LastSnapshot uint64 `json:"last_snapshot,omitempty"`
	// SnapshotUploadError is why the project's snapshots cannot be stored in S3, or "".
	SnapshotUploadError string `json:"snapshot_upload_error,omitempty"`
	// ArchiveProblems has an entry for each node that cannot protect the WAL of the project's databases; see State.ArchiveProblems.
	ArchiveProblems []ArchiveProblem `json:"-" cbor:"archive_problems,omitempty" level:"9,optional"`
	// UnfinishedImport is the S3 URL of a catalog whose older snapshots have yet to be imported, or "".
	UnfinishedImport string `json:"unfinished_import,omitempty"`
	// UnfinishedRestore identifies the backup whose restore began UnfinishedImport, or is "".
	UnfinishedRestore string `json:"unfinished_restore,omitempty"`
	// Recoveries are the missing volumes that are restored from snapshots as soon as a node can run them.
	Recoveries []Recovery `json:"recoveries,omitempty"`
	// Restore is the current or most recent restore from a snapshot.
	Restore *Restore `json:"restore,omitempty"`
	// Failover is the current or most recent failover of the project's volumes.
	Failover *Failover `json:"failover,omitempty"`
	// HostRights are the host rights that an administrator has granted, sorted; from Level8 on. See Spec.HostRights.
	HostRights []string `json:"host_rights,omitempty"`
	// Previews is nil until pull request previews are configured.
	Previews *Previews `json:"previews,omitempty"`
	// CommitStatuses are oldest first. CommitStatusError is why the last one could not be sent, or "".
	CommitStatuses    []CommitStatus `json:"-" cbor:"commit_statuses,omitempty"`
	CommitStatusError string         `json:"commit_status_error,omitempty"`
	// Kept is the volume data from a backup that is waiting to be restored.
	Kept      []KeptVolumes `json:"kept_volumes,omitempty"`
	CreatedAt Time          `json:"created_at"`
	UpdatedAt Time          `json:"updated_at"`
	Indexes
}

// Recovery assigns a snapshot to a missing volume.
type Recovery struct {
	Volume   string `json:"volume"`
	Node     string `json:"node"` // the node on which the volume is missing
	Snapshot uint64 `json:"snapshot"`
}

// Hook lets a git server deploy the project with a webhook.
type Hook struct {
	Secret   Sealed   `json:"secret"`
	Git      Git      `json:"git"`
	Branches []string `json:"branches,omitempty"` // path patterns; empty means only the configured branch
	Seen     []string `json:"seen,omitempty"`     // the newest delivery IDs, oldest first
	// Environment selects the overlay in the pushed project file.
	Environment string `json:"environment,omitempty"`
	// StatusCredential names the git credential that is used to report commit statuses, or is "" to report none.
	StatusCredential string `json:"status_credential,omitempty" level:"8"`
}
