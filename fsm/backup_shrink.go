package fsm

import (
	"slices"

	"kontiki/internal/base/feature"
)

// BackupContent describes what a backup contains.
type BackupContent struct {
	Volumes []BackupVolume `cbor:"volumes,omitempty"`
}

// BackupVolume describes what a backup contains of a volume. Of several replicas' volumes, it describes the largest.
type BackupVolume struct {
	Project string `cbor:"project"`
	Name    string `cbor:"name"`
	Size    int64  `cbor:"size,omitempty"` // bytes, without PostgreSQL's WAL
	// Initialized is when the database in the volume was created, or 0 if it has none.
	Initialized Time `cbor:"initialized,omitempty"`
	// Restored is set once a restore or import has replaced the volume's data. Nodes do not report it.
	Restored bool `cbor:"restored,omitempty"`
}

// BackupShrink records that the next backup lacks most of a volume's content. It is stored in the earlier backup.
type BackupShrink struct {
	Project string `json:"project"`
	Volume  string `json:"volume"`
	Before  int64  `json:"before"` // bytes in this backup
	After   int64  `json:"after"`  // bytes in the next one
	// Reinitialized means that the volume has a new database instead of the earlier one, whatever its size.
	Reinitialized bool `json:"reinitialized,omitempty"`
	// Restored is set once a restore or import has replaced the volume's data since this backup.
	Restored bool `json:"restored,omitempty"`
	// Uptime is the cluster's uptime when the next backup was finished.
	Uptime Millis `json:"-" cbor:"uptime,omitempty"`
}

// maxBackupHolds limits the backups that are kept for a volume that is emptied routinely, such as a spool directory.
const maxBackupHolds = 3

// BackupHeld reports whether retention must keep a backup because a project has since been deleted, or a volume has lost most of its content.
func (s *State) BackupHeld(b *Backup) bool {
	return s.Uptime() < b.HeldUntil || slices.ContainsFunc(b.Shrunk, s.holdsBackup)
}

// minHeldProjectAge exempts short-lived projects, such as those of a test pipeline, whose backups would fill the destination.
const minHeldProjectAge = 24 * hour

// holdLastBackup keeps the last backup, and the last complete one, of a project that is being deleted for as long as its trash entries and its snapshots in S3.
// Nothing else has its deployment, and only a backup can restore those snapshots.
func (t *tx) holdLastBackup(p *Project) {
	s := t.state()
	if !t.has(feature.BackupHolds) || !s.UsesTrash(p) || len(p.Volumes) == 0 || t.now-p.CreatedAt < Time(minHeldProjectAge) && !p.CreatedAt.Ahead(t.now) {
		return
	}
	for _, last := range slices.Compact([]*Backup{s.LastBackup(), s.LastCompleteBackup()}) {
		if last != nil && last.CreateIndex > p.CreateIndex {
			b := *last
			b.HeldFor, b.HeldUntil = p.Name, s.Uptime()+Millis(TrashRetention.Milliseconds())+UptimeStep
			put(t, tableBackups, &b, &b.Indexes)
		}
	}
}

func (s *State) holdsBackup(x BackupShrink) bool { return Time(s.UptimeSince(x.Uptime)) < shrinkHold }

// noteBackupShrinks compares each volume of a new backup with the last backup that contains it, and marks that one if most of the
// content is gone. Only the newest description of a volume stays in the state.
func (t *tx) noteBackupShrinks(next *Backup, volumes []BackupVolume) {
	s := t.state()
	for _, v := range volumes {
		v.Initialized = t.initializedAt(v.Project, v.Name, v.Initialized)
		next.Volumes = append(next.Volumes, v)
	}
	for _, old := range collect(s.Backups()) {
		if old.State != BackupWhole || !s.BackupHere(old) {
			continue
		}
		c := *s.Backup(old.ID)
		c.Volumes = nil
		for _, before := range old.Volumes {
			i := slices.IndexFunc(next.Volumes, func(v BackupVolume) bool { return v.Project == before.Project && v.Name == before.Name })
			if i < 0 {
				c.Volumes = append(c.Volumes, before)
				continue
			}
			x := BackupShrink{Project: before.Project, Volume: before.Name, Before: before.Size, After: next.Volumes[i].Size, Uptime: s.Uptime(),
				Restored: before.Restored, Reinitialized: reinitialized(before.Initialized, old.At, next.Volumes[i].Initialized)}
			if x.Reinitialized || lostMost(x.Before, x.After) {
				t.limitBackupHolds(x)
				c.Shrunk = append(slices.Clip(c.Shrunk), x)
			}
		}
		if len(c.Volumes) < len(old.Volumes) {
			put(t, tableBackups, &c, &c.Indexes)
		}
	}
}

// holdBackupOf marks the last backup that contains a missing volume that has just been given up. That may be the only copy, and no later
// backup is compared with it unless a service creates the volume again.
func (t *tx) holdBackupOf(project string, r VolumeRecord) {
	s := t.state()
	if r.Missing == "" || s.VolumeInUse(project, r.Name) || len(nodesOf(s.Project(project).Volumes, r.Name)) > 0 {
		return
	}
	for _, b := range collect(s.Backups()) {
		i := slices.IndexFunc(b.Volumes, func(v BackupVolume) bool { return v.Project == project && v.Name == r.Name })
		if i < 0 || b.State != BackupWhole || !s.BackupHere(b) {
			continue
		}
		x := BackupShrink{Project: project, Volume: r.Name, Before: b.Volumes[i].Size, Uptime: s.Uptime()}
		t.limitBackupHolds(x)
		c := *s.Backup(b.ID)
		c.Volumes, c.Shrunk = slices.Concat(c.Volumes[:i], c.Volumes[i+1:]), append(slices.Clip(c.Shrunk), x)
		put(t, tableBackups, &c, &c.Indexes)
	}
}

// limitBackupHolds makes room for another mark for the volume of x.
func (t *tx) limitBackupHolds(x BackupShrink) {
	s := t.state()
	same := func(o BackupShrink) bool { return o.Project == x.Project && o.Volume == x.Volume && s.holdsBackup(o) }
	held := slices.DeleteFunc(collect(s.Backups()), func(b *Backup) bool { return !s.BackupHere(b) || !slices.ContainsFunc(b.Shrunk, same) })
	for _, b := range surplusHolds(held, maxBackupHolds-1, func(b *Backup) int64 { return b.Shrunk[slices.IndexFunc(b.Shrunk, same)].Before }) {
		c, i := *b, slices.IndexFunc(b.Shrunk, same)
		c.Shrunk = slices.Concat(c.Shrunk[:i], c.Shrunk[i+1:])
		put(t, tableBackups, &c, &c.Indexes)
	}
}

// noteBackupRestores records in the backups that a restore has replaced the data of a project's volumes.
func (t *tx) noteBackupRestores(project string, volumes []string) {
	for _, b := range collect(t.state().Backups()) {
		c := *b
		c.Volumes, c.Shrunk = slices.Clone(b.Volumes), slices.Clone(b.Shrunk)
		for i, v := range c.Volumes {
			c.Volumes[i].Restored = v.Restored || v.Project == project && slices.Contains(volumes, v.Name)
		}
		for i, x := range c.Shrunk {
			c.Shrunk[i].Restored = x.Restored || x.Project == project && slices.Contains(volumes, x.Volume)
		}
		if !slices.Equal(c.Volumes, b.Volumes) || !slices.Equal(c.Shrunk, b.Shrunk) {
			put(t, tableBackups, &c, &c.Indexes)
		}
	}
}
