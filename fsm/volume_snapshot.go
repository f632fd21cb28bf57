package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"kontiki/internal/base/feature"
)

// SnapshotTrigger is the reason for a snapshot.
type SnapshotTrigger string

// The triggers.
const (
	SnapshotManual     SnapshotTrigger = "manual"
	SnapshotSchedule   SnapshotTrigger = "schedule"
	SnapshotDeployment SnapshotTrigger = "deployment" // taken before a migration runs or a service with volumes gets a new container
	SnapshotRestore    SnapshotTrigger = "restore"    // taken before a restore overwrites the data
)

// SnapshotStatus is the status of a snapshot.
type SnapshotStatus string

// The statuses of a snapshot.
const (
	SnapshotPending  SnapshotStatus = "pending"
	SnapshotComplete SnapshotStatus = "complete"
	SnapshotFailed   SnapshotStatus = "failed"
)

// VolumeSnapshot is a crash-consistent copy of a project's volumes on one node.
type VolumeSnapshot struct {
	Project    string          `json:"project"`
	Number     uint64          `json:"number"`           // unique within the project
	Node       string          `json:"node"`             // the node that has the volumes
	Origin     string          `json:"origin,omitempty"` // the node that created it, once the volumes have moved; use CreatedOn
	Volumes    []string        `json:"volumes"`
	Trigger    SnapshotTrigger `json:"trigger"`
	Deployment string          `json:"deployment,omitempty"` // ID of the deployment that triggered it
	Status     SnapshotStatus  `json:"status"`
	Error      string          `json:"error,omitempty"`
	MaxPause   Millis          `json:"max_pause"`
	Attempts   int             `json:"attempts,omitempty"` // how often the node has started to create it
	// Hook is the hook that runs before the volumes are read, and Omitted lists the volumes that its dump replaces.
	Hook    *SnapshotHook `json:"hook,omitempty"`
	Omitted []string      `json:"omitted,omitempty"`
	// Retention is the policy under which a scheduled snapshot was created. Lowering the limits later does not shorten its life.
	Retention SnapshotPolicy `json:"retention,omitzero"`
	CreatedAt Time           `json:"created_at"`
	// TakenAt is when the hook or the pause began, or slightly earlier. The snapshot has every write from before then. Use Instant.
	TakenAt    Time             `json:"taken_at,omitzero"`
	FinishedAt Time             `json:"finished_at,omitzero"`
	Root       string           `json:"root,omitempty"`   // digest of the file that lists the snapshot's content
	Size       int64            `json:"size,omitempty"`   // bytes of data in the volumes
	Sizes      map[string]int64 `json:"sizes,omitempty"`  // the same for each volume
	Added      int64            `json:"added,omitempty"`  // bytes that the snapshot added to the node's store
	Pause      Millis           `json:"pause,omitempty"`  // how long containers were paused
	Copies     []string         `json:"copies,omitempty"` // the nodes that have a verified copy, sorted
	// Damaged lists the nodes whose copy failed verification and could not be repaired yet, sorted; from Level9 on.
	Damaged []string `json:"damaged,omitempty" level:"9,optional"`
	// S3 is the s3:// URL of the directory that has a verified copy, or "".
	S3 string `json:"s3,omitempty"`
	// S3Unconfigured is set in responses if that copy does not count, because snapshots_to is unset; see State.WithS3Status.
	S3Unconfigured bool `json:"s3_unconfigured,omitempty" cbor:"-"`
	// Discarded lists the volumes whose data in the snapshot is not in their current lineage, sorted; see State.ChooseSnapshot.
	Discarded []string `json:"discarded,omitempty" level:"9,optional"`
	// Generations is set for a snapshot of stale volumes, and identifies each of them; see StaleVolumeSnapshot.
	Generations map[string]uint64 `json:"generations,omitempty" level:"9,optional"`
	// Shrunk lists the volumes that lost most of their content after this snapshot. Retention then keeps this one longer.
	Shrunk []VolumeShrink `json:"shrunk,omitempty" level:"9,optional"`
	// Bases lists the databases that were copied without a pause, and can be rolled forward from this snapshot.
	Bases []DatabaseBase `json:"bases,omitempty" level:"9,optional"`
	// Forked lists the volumes of Bases whose data has since been replaced, sorted. Their later WAL has commits that were discarded.
	Forked []string `json:"forked,omitempty" level:"9,optional"`
	// OtherS3 lists further directories in S3 that have had the snapshot: those whose copy was withdrawn, and the former ones of a
	// snapshot with Bases, whose WAL is not copied between them.
	OtherS3 []string `json:"other_s3,omitempty" level:"9,optional"`
	// Recovered is set for a snapshot that holds a database as it was at an earlier time; see DatabaseRecover.
	Recovered *PointInTime `json:"recovered,omitempty" level:"9,optional"`
	// ReplacedBy is set for the snapshot of the data that a restore or import replaces; see Restore.Origin.
	ReplacedBy string `json:"replaced_by,omitempty" level:"9,optional"`
	// AfterMigration is the ID of the last workload that had run a migration and gone live when the snapshot was created.
	AfterMigration string `json:"-" cbor:"after_migration,omitempty" level:"9,optional"`
	// WrittenBy has the Project.VolumeWriters of the volumes when the snapshot was created.
	WrittenBy map[string]VolumeWriter `json:"written_by,omitempty" level:"9,optional"`
	// PauseExceeded is set if the snapshot failed because it needed a longer pause than MaxPause.
	PauseExceeded bool `json:"-" cbor:"pause_exceeded,omitempty" level:"9,optional"`
	// Renumbered is set if an import has changed Number, which then does not say how new the snapshot is.
	Renumbered bool `json:"renumbered,omitempty" level:"9,optional"`
	// SizesOmitWAL is set if Sizes is known to leave out PostgreSQL's WAL. Below Level9, that depends on the node's version.
	SizesOmitWAL bool `json:"-" cbor:"sizes_omit_wal,omitempty" level:"9,optional"`
	// Initialized has, for each volume that contains a database, when that was created.
	Initialized map[string]Time `json:"-" cbor:"initialized,omitempty" level:"9,optional"`
	// Uptime is the cluster's uptime when the snapshot was finished or imported.
	Uptime Millis `json:"-" cbor:"uptime,omitempty" level:"9,optional"`
	Indexes
}

// ProjectSnapshots names some snapshots of a project.
type ProjectSnapshots struct {
	Project string   `json:"project"`
	Numbers []uint64 `json:"numbers"` // ascending
}

// SnapshotsOnlyOn returns the snapshots of which a node has a copy, and which are neither in S3 nor on another ready node.
func (s *State) SnapshotsOnlyOn(node string) (out []ProjectSnapshots) {
	otherReady := func(id string) bool { return id != node && s.Node(id) != nil && s.Node(id).State == NodeReady }
	for _, v := range s.VolumeSnapshots("") {
		if s.SafeInS3(v) || !slices.Contains(v.Copies, node) || slices.ContainsFunc(v.Copies, otherReady) {
			continue
		}
		if len(out) == 0 || out[len(out)-1].Project != v.Project {
			out = append(out, ProjectSnapshots{Project: v.Project})
		}
		last := &out[len(out)-1]
		last.Numbers = append(last.Numbers, v.Number)
	}
	return out
}

// SnapshotRef names a snapshot in a node's report. Index distinguishes it from a snapshot of a deleted project with the same name.
type SnapshotRef struct {
	Project string `cbor:"project"`
	Number  uint64 `cbor:"number"`
	Index   uint64 `cbor:"index"`
}

// Ref returns the reference to v.
func (v *VolumeSnapshot) Ref() SnapshotRef { return SnapshotRef{v.Project, v.Number, v.CreateIndex} }

// Instant returns the time up to which a complete snapshot has every write.
func (v *VolumeSnapshot) Instant() Time { return cmp.Or(v.TakenAt, v.CreatedAt) }

// DataTime returns the time whose data the snapshot has. For a recovery to a point in time, that is earlier than its Instant.
func (v *VolumeSnapshot) DataTime() Time {
	if v.Recovered != nil {
		return v.Recovered.Time
	}
	return v.Instant()
}

// CreatedOn returns the node that created the snapshot.
func (v *VolumeSnapshot) CreatedOn() string { return cmp.Or(v.Origin, v.Node) }

// Restorable reports whether a node or S3 has a copy.
func (v *VolumeSnapshot) Restorable() bool { return len(v.Copies) > 0 || v.S3 != "" }

// MayBeReadable reports whether a snapshot has a copy, or a withdrawn one in which some volumes may be intact. Only reading a
// volume shows whether it is.
func (v *VolumeSnapshot) MayBeReadable() bool {
	return v.Restorable() || len(v.Damaged)+len(v.OtherS3) > 0
}

// Locations lists where the copies are, for display: the nodes, followed by "S3".
func (v *VolumeSnapshot) Locations() []string {
	switch {
	case v.S3 == "":
		return v.Copies
	case v.S3Unconfigured:
		return append(slices.Clone(v.Copies), "S3 (not configured)")
	}
	return append(slices.Clone(v.Copies), "S3")
}

// maxSnapshotAttempts is how often a node may start to create one snapshot.
const maxSnapshotAttempts = 3

// Abandoned reports whether the snapshot failed because its node kept stopping while creating it.
func (v *VolumeSnapshot) Abandoned() bool { return v.Attempts > maxSnapshotAttempts }

// Replicated reports whether S3 or a node other than the volumes' node has a copy.
func (v *VolumeSnapshot) Replicated() bool {
	return v.inS3() || slices.ContainsFunc(v.Copies, func(n string) bool { return n != v.Node })
}

// VolumeSnapshots returns the snapshots of a project, oldest first, or those of all projects if project is "".
func (s *State) VolumeSnapshots(project string) []*VolumeSnapshot {
	if project == "" {
		return collect(all[VolumeSnapshot](s, tableVolumeSnapshots))
	}
	return collect(walk[VolumeSnapshot](s.txn.Get(tableVolumeSnapshots, byID+"_prefix", []byte(project+"/"))))
}

// VolumeSnapshot returns a snapshot, or nil.
func (s *State) VolumeSnapshot(project string, number uint64) *VolumeSnapshot {
	return get[VolumeSnapshot](s, tableVolumeSnapshots, byID, snapshotID(project, number))
}

// snapshotID returns a key that sorts a project's snapshots by number.
func snapshotID(project string, number uint64) string {
	return fmt.Sprintf("%s/%020d", project, number)
}

// LatestSnapshot returns the newest snapshot in the lineage of the given volume and node that has a copy, or nil. It returns one whose
// only copy is in a bucket that is no longer configured only if there is no other.
func (s *State) LatestSnapshot(project, volume, node string) *VolumeSnapshot {
	if c := s.ChooseSnapshot(SnapshotQuery{Project: project, Volumes: []string{volume}, Node: node, Available: s.HasCopy}); c.Snapshot != nil {
		return c.Snapshot
	}
	return s.LatestSnapshotAnywhere(project, volume, node)
}

// LatestSnapshotAnywhere is like LatestSnapshot, but counts a bucket that is no longer configured like any other copy.
func (s *State) LatestSnapshotAnywhere(project, volume, node string) *VolumeSnapshot {
	return s.ChooseSnapshot(SnapshotQuery{Project: project, Volumes: []string{volume}, Node: node}).Snapshot
}

// SnapshotVolumes returns the sorted names of the volumes on a node that a snapshot of the project contains: those of
// its live deployment, unless they are missing.
func (s *State) SnapshotVolumes(p *Project, node string) []string {
	return presentOn(s.ExpectedVolumes(p), node)
}

// presentOn returns the names of those of the volumes that a node has.
func presentOn(volumes []VolumeRecord, node string) (names []string) {
	for _, r := range volumes {
		if r.Node == node && r.Missing == "" {
			names = append(names, r.Name)
		}
	}
	return names
}

// VolumesBefore returns the volumes that the snapshots before a deployment cover: those of the live deployment, and the existing ones
// that d starts to use, for example after they were imported or restored from the trash.
func (s *State) VolumesBefore(p *Project, d *Deployment) []VolumeRecord {
	out := s.ExpectedVolumes(p)
	if !s.Has(feature.SafetySnapshots) {
		return out
	}
	live, next := s.Workloads(s.ActiveOf(p)), s.Workloads(d)
	for _, r := range s.withoutOutdated(p).Volumes {
		if mounts := func(w *Deployment) bool { return w.mounts(r.Name) }; r.Missing == "" && !slices.ContainsFunc(live, mounts) && slices.ContainsFunc(next, mounts) {
			out = append(out, r)
		}
	}
	slices.SortStableFunc(out, func(a, b VolumeRecord) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// forgetSnapshotNode updates snapshots and restores for a node that is being removed.
func (t *tx) forgetSnapshotNode(node string) {
	for _, old := range t.state().VolumeSnapshots("") {
		v := *old
		if v.Node == node && v.Status == SnapshotPending {
			v.Status, v.Error, v.FinishedAt = SnapshotFailed, nodeRemoved, t.now
		} else if v.Copies = without(v.Copies, node); len(v.Copies) == len(old.Copies) {
			continue
		}
		put(t, tableVolumeSnapshots, &v, &v.Indexes)
	}
	t.forgetRestoreNode(node)
}
