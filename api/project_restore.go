package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/fsm"
)

// ImportSnapshots is the request to add the snapshots in S3 that the cluster does not list.
type ImportSnapshots struct {
	// Generation selects the directory to read. The default is the one of the cluster that this cluster was restored from.
	Generation string `json:"generation,omitempty"`
	// Restore also restores each missing volume from its newest snapshot.
	Restore bool `json:"restore,omitempty"`
}

// ImportedSnapshots is the result of importing snapshots from S3.
type ImportedSnapshots struct {
	URL      string            `json:"url"` // of the directory that was read
	Projects []ImportedProject `json:"projects"`
	// Skipped lists the projects whose snapshots belong to a different project with the same name.
	Skipped []string `json:"skipped,omitempty"`
	// Missing lists the projects that had snapshots in the directory, and no longer have a catalog there.
	Missing []string `json:"missing,omitempty"`
}

// ImportedProject summarizes the snapshots of a project that was imported or restored.
type ImportedProject struct {
	Name      string `json:"name"`
	Deployed  bool   `json:"deployed"`  // the project has a live deployment
	Snapshots int    `json:"snapshots"` // the number of snapshots in S3
	// Volumes are the missing volumes.
	Volumes []VolumeSource `json:"volumes,omitempty"`
	// Warnings lists the snapshots that are skipped, and the migrations that the chosen ones predate.
	Warnings []string `json:"warnings,omitempty"`
}

// VolumeSource says where the data of a missing volume comes from. If neither Backup nor Snapshot is set, the volume stays missing.
type VolumeSource struct {
	Name     string   `json:"name"`
	Backup   bool     `json:"backup,omitempty"`
	Snapshot uint64   `json:"snapshot,omitempty"`
	TakenAt  fsm.Time `json:"taken_at,omitzero"` // the time of the snapshot
	// SkippedSnapshot is the volume's newest snapshot, if the backup is used instead.
	SkippedSnapshot uint64 `json:"skipped_snapshot,omitempty"`
}

// recoveryWarnings describes what the recovery of a missing volume from snapshots leaves out.
func recoveryWarnings(s *fsm.State, p *fsm.Project, r fsm.VolumeRecord, source VolumeSource) (out []string) {
	q := fsm.SnapshotQuery{Project: p.Name, Volumes: []string{r.Name}, Number: source.Snapshot, Now: fsm.Now()}
	if slices.ContainsFunc(p.Volumes, func(o fsm.VolumeRecord) bool { return o.Name == r.Name && o.Node != r.Node }) {
		q.Node = r.Node // each replica has its own snapshots
	}
	if c := s.ChooseSnapshot(q); !source.Backup && (c.Snapshot != nil) == (source.Snapshot != 0) {
		for _, warning := range c.Warnings() {
			out = append(out, "volume "+r.Name+": "+warning)
		}
	}
	if chosen := s.VolumeSnapshot(p.Name, source.Snapshot); chosen != nil && !source.Backup {
		db := p.VolumeWriters[r.Name]
		switch conflict := chosen.WrittenBy[r.Name].ConflictWith(db); {
		case conflict == "" || !s.VolumeInUse(p.Name, r.Name):
		case db.Declared:
			out = append(out, "volume "+r.Name+": "+conflict+". It is restored only while the database is stopped (kontiki stop "+p.Name+
				"). Then deploy the database with the image that wrote the data")
		default:
			out = append(out, "volume "+r.Name+": "+conflict+". To use the data, "+
				cmp.Or(s.RecoverySteps(p, r), "select its image with kontiki db update "+p.Name+" --image once the volume is restored"))
		}
	}
	v := s.LatestSnapshotAnywhere(p.Name, r.Name, r.Node)
	if moved := movedReplica(s, p, r); moved != nil {
		out = append(out, fmt.Sprintf("volume %s: a replica on node %s, which the backup does not know, has a newer snapshot. If that replaced the one on node %s, "+
			"wait until kontiki volume list %s shows the node that has the backup's data, and run kontiki volume restore %[4]s --snapshot %d --volume %[1]s --to NODE", r.Name, moved.Node, r.Node, p.Name, moved.Number))
	}
	if v != nil && !s.VolumeInUse(p.Name, r.Name) && v.WrittenBy[r.Name].AddCommand(p.Name, r.Name) != "" {
		out = append(out, "volume "+r.Name+": no restored deployment uses its database. Once the volume is restored, start it with "+v.WrittenBy[r.Name].AddCommand(p.Name, r.Name))
	}
	switch {
	case v == nil, !p.VolumeWriters[r.Name].Declared && s.RecoverySteps(p, r) != "": // those steps cover the WAL
	case !source.Backup && v.Number == source.Snapshot && len(s.PlanReplays(v, []string{r.Name})) > 0:
		out = append(out, "volume "+r.Name+": its database is rolled forward to the last archived commit or the first gap, so it can be newer than the other volumes; "+
			"if there is a gap, kontiki status "+p.Name+" shows the time up to which it was recovered, and the command that recovers later commits")
	case !source.Backup && v.Number == source.Snapshot && s.UnreplayableBase(v, r.Name) != nil:
		out = append(out, "volume "+r.Name+": its WAL is not replayed yet, because the project had built the database's image. Before the application, "+fsm.DatabaseFirst(p.Name))
	case v.HasBase(r.Name) || s.LatestBase(p.Name, r.Name, r.Node) != nil:
		name := strings.TrimSpace(p.Name + " " + s.PostgresServiceOf(p, r.Name))
		if !s.VolumeInUse(p.Name, r.Name) { // without a service, the commands could select another database
			name += " SERVICE"
		}
		out = append(out, "volume "+r.Name+": the WAL archive may have later commits that are not replayed. Before the database gets traffic, "+
			"find the end of its previous range with kontiki db status "+name+", and recover it with kontiki db restore "+name+" --at TIME --switch")
	}
	return out
}

// movedReplica returns the newest snapshot of a volume on a node that the backup lacks, if that is newer than the backup's data for r.
func movedReplica(s *fsm.State, p *fsm.Project, r fsm.VolumeRecord) (newest *fsm.VolumeSnapshot) {
	i := slices.IndexFunc(p.Kept, func(k fsm.KeptVolumes) bool { return k.From == r.Node && slices.Contains(k.Names, r.Name) })
	if i < 0 || !p.Restoring(r) {
		return nil
	}
	at := p.Kept[i].ReadAt
	if own := s.LatestSnapshotAnywhere(p.Name, r.Name, r.Node); own != nil {
		at = max(at, own.Instant())
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		known := slices.ContainsFunc(p.Volumes, func(o fsm.VolumeRecord) bool { return o.Name == r.Name && o.Node == v.Node })
		if !known && at != 0 && v.Instant() > at && v.Restorable() && slices.Contains(v.Volumes, r.Name) && !slices.Contains(v.Discarded, r.Name) {
			newest, at = v, v.Instant()
		}
	}
	return newest
}

// ImportedProjectOf describes a project right after its import.
func ImportedProjectOf(s *fsm.State, p *fsm.Project) ImportedProject {
	out := ImportedProject{Name: p.Name, Deployed: p.Active != ""}
	for _, v := range s.VolumeSnapshots(p.Name) {
		if v.S3 != "" {
			out.Snapshots++
		}
	}
	for _, r := range p.Volumes {
		source := VolumeSource{Name: r.Name, Backup: p.Restoring(r)}
		if v := s.VolumeSnapshot(p.Name, p.RecoverySnapshot(r)); v != nil {
			source.Snapshot, source.TakenAt = v.Number, v.Instant()
		}
		if v := s.LatestSnapshotAnywhere(p.Name, r.Name, r.Node); v != nil && source.Backup {
			source.SkippedSnapshot = v.Number
		}
		if r.Missing != "" {
			out.Volumes = append(out.Volumes, source)
			out.Warnings = append(out.Warnings, recoveryWarnings(s, p, r, source)...)
		}
	}
	return out
}
