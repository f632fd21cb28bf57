package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
)

// Replay says that a failover or an automatic restore rolls the database in a volume forward from its snapshot, with archived WAL.
type Replay struct {
	Volume string `json:"volume"`
	// Until is the time of the last commit that the node has replayed, or 0 if it has found none.
	Until Time   `json:"until,omitzero"`
	Error string `json:"error,omitempty"` // why it has left out commits that may have been archived
	// Base is the number of the earlier snapshot that the node has started from because the planned one is damaged or has no base, or 0.
	Base uint64 `json:"base,omitempty"`
}

// IncompleteReplay describes an automatic restore that could not roll a database forward to its last archived commit.
type IncompleteReplay struct {
	Until Time   `json:"until"` // the time up to which the data was recovered
	Error string `json:"error"`
	// RestoredAt is when the restore was completed.
	RestoredAt Time `json:"restored_at"`
	// Snapshot is the base of those commits. It is set only if no service used the volume, so that they cannot be recovered yet.
	Snapshot uint64 `json:"snapshot,omitempty"`
	// Newer is the snapshot that was restored, if that is later than Snapshot and has no base.
	Newer uint64 `json:"newer,omitempty"`
}

// incompleteReplayFor is how long an IncompleteReplay is reported.
const incompleteReplayFor = Time(24 * hour)

// PendingReplay returns a volume's IncompleteReplay while it is to be reported, or nil. If the application has run since, recovering its
// commits would later discard too much. Otherwise the application waits; see CheckReplayed.
func (s *State) PendingReplay(p *Project, r VolumeRecord, now Time) *IncompleteReplay {
	if x := r.IncompleteReplay; x != nil && r.Missing == "" && (now < x.RestoredAt+incompleteReplayFor || s.skippedBase(p, r) != nil) {
		return x
	}
	return nil
}

// skippedBase returns the snapshot that a volume's IncompleteReplay names, or nil.
func (s *State) skippedBase(p *Project, r VolumeRecord) *VolumeSnapshot {
	if x := r.IncompleteReplay; x != nil && x.Snapshot != 0 && r.Missing == "" {
		return s.VolumeSnapshot(p.Name, x.Snapshot)
	}
	return nil
}

// awaitsReplay reports whether a volume was restored without all of its WAL, and no database has run on it since.
func (p *Project) awaitsReplay(volume string) bool {
	return p.VolumeWriters[volume].Restored && slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool {
		return r.Name == volume && r.IncompleteReplay != nil && r.IncompleteReplay.Snapshot != 0
	})
}

// replaysFrom reports whether a snapshot may be needed to recover the commits that a restore has skipped.
func (p *Project) replaysFrom(snapshot uint64) bool {
	return slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool {
		return r.IncompleteReplay != nil && (r.IncompleteReplay.Snapshot == snapshot || r.IncompleteReplay.Newer == snapshot)
	})
}

// SkippedBase returns the base whose WAL was not fully replayed when the database's data was restored, the snapshot that was restored,
// and its volume; see IncompleteReplay.Snapshot.
func (s *State) SkippedBase(db *Deployment) (base, restored *VolumeSnapshot, volume string) {
	p := s.Project(db.Project)
	for _, r := range s.Volumes(p) {
		if base := s.skippedBase(p, r); base != nil && db.mounts(r.Name) {
			return base, cmp.Or(s.VolumeSnapshot(p.Name, r.IncompleteReplay.Newer), base), r.Name
		}
	}
	return nil, nil, ""
}

// incompleteReplay returns what a restore that is completing has left out of a volume, or nil.
func (t *tx) incompleteReplay(project string, r Restore, volume string) *IncompleteReplay {
	s := t.state()
	p, v := s.Project(project), s.VolumeSnapshot(project, r.Snapshot)
	skipped := func(base *VolumeSnapshot, until Time, why string) *IncompleteReplay {
		out := &IncompleteReplay{Until: cmp.Or(until, v.Instant()), Error: why, RestoredAt: t.now}
		if s.VolumeInUse(project, volume) {
			return out
		}
		if out.Snapshot = base.Number; base != v {
			out.Newer = v.Number
		}
		return out
	}
	if i := slices.IndexFunc(r.Replays, func(x Replay) bool { return x.Volume == volume }); i >= 0 {
		if x := r.Replays[i]; x.Error != "" && v != nil {
			return skipped(cmp.Or(s.EarlierBase(v, volume), v), x.Until, x.Error)
		}
		return nil
	}
	if i := slices.IndexFunc(p.Volumes, func(x VolumeRecord) bool { return x.Name == volume && x.IncompleteReplay != nil }); i >= 0 {
		switch earlier := p.Volumes[i].IncompleteReplay; {
		// The same data is restored a second time, unless a database has run on it since the state was backed up.
		case r.Recovery && p.awaitsReplay(volume) && (v == nil || v.Number == cmp.Or(earlier.Newer, earlier.Snapshot) || v.WrittenBy[volume].Restored):
			return earlier
		// A snapshot from since then, such as the one before a refused deployment, lacks the same commits.
		case !r.Recovery && r.Source == "" && earlier.Snapshot != 0 && v != nil && v.Recovered == nil && v.Trigger != SnapshotStale && v.CreatedAt >= earlier.RestoredAt &&
			v.Number > cmp.Or(earlier.Newer, earlier.Snapshot):
			return earlier
		}
	}
	if base := s.UnreplayableBase(v, volume); r.Recovery && base != nil {
		return skipped(base, 0, "its WAL was not replayed, because the image that the project had built was lost")
	}
	return nil
}

// UnreplayableBase returns the base whose WAL a recovery from v skips because no image can replay it, or nil. v may be nil.
func (s *State) UnreplayableBase(v *VolumeSnapshot, volume string) *VolumeSnapshot {
	if v == nil || s.VolumeInUse(v.Project, volume) || s.replacedSince(v, volume) {
		return nil
	}
	base := cmp.Or(s.previousBase(v, volume), v)
	if _, err := s.DatabaseIn(base, volume); err == nil || !base.HasBase(volume) || base.sharesBase(volume) {
		return nil
	}
	return base
}

// PlanReplays returns the databases among the volumes that a recovery from v rolls forward.
func (s *State) PlanReplays(v *VolumeSnapshot, volumes []string) (out []Replay) {
	for _, b := range v.Bases {
		if _, err := s.DatabaseIn(v, b.Volume); err == nil && slices.Contains(volumes, b.Volume) && !v.sharesBase(b.Volume) && !s.replacedSince(v, b.Volume) {
			out = append(out, Replay{Volume: b.Volume})
		}
	}
	return out
}

// PlanAllReplays is like PlanReplays, but includes the databases that are rolled forward from an EarlierBase.
func (s *State) PlanAllReplays(v *VolumeSnapshot, volumes []string) []Replay {
	out := s.PlanReplays(v, volumes)
	for _, name := range volumes {
		if s.EarlierBase(v, name) != nil {
			out = append(out, Replay{Volume: name})
		}
	}
	return out
}

// EarlierBase returns the newest earlier snapshot of the same data that has a base of the database in a volume, if v has none, such as
// because the database was stopped. Its WAL has the commits from after v, if there were any. Otherwise it returns nil.
func (s *State) EarlierBase(v *VolumeSnapshot, volume string) *VolumeSnapshot {
	if base := s.previousBase(v, volume); base != nil {
		if _, err := s.DatabaseIn(base, volume); err == nil {
			return base
		}
	}
	return nil
}

// previousBase is like EarlierBase, but does not require an image that can replay the WAL.
func (s *State) previousBase(v *VolumeSnapshot, volume string) *VolumeSnapshot {
	if s.Project(v.Project) == nil || v.HasBase(volume) || s.replacedSince(v, volume) {
		return nil
	}
	for _, o := range slices.Backward(s.VolumeSnapshots(v.Project)) {
		if o.Number >= v.Number || !o.HasBase(volume) || !o.Restorable() || o.CreatedOn() != v.CreatedOn() {
			continue
		}
		// Restored data has another archive.
		restored := slices.ContainsFunc(s.Project(v.Project).Volumes, func(r VolumeRecord) bool { return r.Name == volume && o.Number <= r.Base && r.Base < v.Number })
		if restored || o.sharesBase(volume) || slices.Contains(o.Forked, volume) || slices.Contains(o.Discarded, volume) {
			return nil
		}
		return o
	}
	return nil
}

// OnlyDatabase reports whether the volumes have nothing but one database of v, so that an earlier base and its WAL can take the place of v.
func (s *State) OnlyDatabase(v *VolumeSnapshot, volumes []string) bool {
	if len(volumes) != 1 {
		return false
	}
	db, err := s.DatabaseIn(cmp.Or(s.EarlierBase(v, volumes[0]), v), volumes[0])
	return err == nil && !s.HasOtherWriter(db, volumes[0])
}

// sharesBase reports whether the snapshot has bases of several databases in one volume.
func (v *VolumeSnapshot) sharesBase(volume string) bool {
	return len(slices.DeleteFunc(slices.Clone(v.Bases), func(b DatabaseBase) bool { return b.Volume != volume })) > 1
}

// recoversUntil returns the time up to which a recovery from v has every write to a volume.
func (s *State) recoversUntil(v *VolumeSnapshot, volume string, archived []ArchivedBase) Time {
	for _, x := range archived {
		if x.Base.Volume != volume || !slices.Contains(v.Bases, x.Base) || len(s.PlanReplays(v, []string{volume})) == 0 {
			continue
		}
		if db, _ := s.DatabaseIn(v, volume); !s.HasOtherWriter(db, volume) { // PlanReplays has found it
			return max(v.Instant(), x.Until)
		}
	}
	return v.Instant()
}

// LatestBase returns the newest snapshot from which the database in a node's volume can be rolled forward, or nil. A later one may have no
// base, such as that of a stopped database.
func (s *State) LatestBase(project, volume, node string) *VolumeSnapshot {
	replays := func(v *VolumeSnapshot) bool { return len(s.PlanReplays(v, []string{volume})) > 0 }
	return s.ChooseSnapshot(SnapshotQuery{Project: project, Volumes: []string{volume}, Node: node, Available: replays}).Snapshot
}

// MissingBase returns the LatestBase of a missing volume if kontiki db restore can use it, and neither a standby nor an automatic restore
// will bring the data back. Otherwise it returns nil.
func (s *State) MissingBase(p *Project, r VolumeRecord) *VolumeSnapshot {
	if r.Missing == "" || r.Adopt || p.AwaitsRecovery(r) || s.checkNoStandby(p.Name, []VolumeRecord{r}) != nil {
		return nil
	}
	if v := s.LatestBase(p.Name, r.Name, r.Node); v != nil {
		if db, _ := s.DatabaseIn(v, r.Name); db.Workload.Supervised() { // LatestBase has found it
			return v
		}
	}
	return nil
}

// RollForwardCommand returns the command that restores a volume from its MissingBase with the later commits, or "" if it has none.
func (s *State) RollForwardCommand(p *Project, r VolumeRecord) string {
	switch {
	case s.MissingBase(p, r) == nil:
		return ""
	case s.Node(r.Node) == nil && slices.Contains(s.failoverVolumes(p, r.Node), r.Name):
		return "kontiki node failover " + r.Node + " " + p.Name
	}
	return "kontiki db restore " + strings.TrimSpace(p.Name+" "+s.PostgresServiceOf(p, r.Name)) + " --at latest --switch"
}

// DatabaseIn returns the live or Former database of which a snapshot has a base in the volume.
func (s *State) DatabaseIn(v *VolumeSnapshot, volume string) (Database, error) {
	if p := s.Project(v.Project); p != nil {
		for _, db := range s.Databases(p) {
			if b, found := s.Base(v, db.Workload); found && b.Volume == volume && db.Engine == EnginePostgres {
				// A stopped database can get the data of another major version; see checkRecoverable.
				was, now := v.WrittenBy[volume].build().major, db.Workload.postgresMajor()
				if former, found := v.formerDatabase(volume); found && db.Workload.Stopped && was != "" && now != "" && was != now {
					return former, nil
				}
				return db, nil
			}
		}
		if db, found := v.formerDatabase(volume); found && !s.VolumeInUse(v.Project, volume) {
			return db, nil
		}
	}
	return Database{}, errs.New(errs.Conflict, "no PostgreSQL service of project %q uses volume %s", v.Project, volume)
}

// formerDatabase returns a stand-in for the database of which a snapshot has a base in a volume that no service uses, such as one that is
// newer than the restored state. Its workload has only a name, that volume and an image reference, which is all that a replay requires.
// It returns false if the project has built the image.
func (v *VolumeSnapshot) formerDatabase(volume string) (Database, bool) {
	image, i := v.WrittenBy[volume].Image, slices.IndexFunc(v.Bases, func(b DatabaseBase) bool { return b.Volume == volume })
	if image == "" || i < 0 {
		return Database{}, false
	}
	w := &Deployment{Project: v.Project, Source: Source{Type: SourceImage, Image: &Image{Reference: image}}}
	w.Service, w.Spec.Container.Volumes = v.Bases[i].Service, []Volume{{Name: volume}}
	return Database{Service: w.Service, Engine: EnginePostgres, Workload: w}, true
}

// Former reports whether the database is a stand-in that DatabaseIn has returned for data that no service can open.
func (d Database) Former() bool { return d.Workload.ID == "" }

// PostgresServiceOf returns the name of the live PostgreSQL service that mounts a volume. It returns "" if there is none, or if
// that is the project's single container.
func (s *State) PostgresServiceOf(p *Project, volume string) string {
	for _, db := range s.Databases(p) {
		if db.Engine == EnginePostgres && db.Workload.mounts(volume) {
			return db.Service
		}
	}
	return ""
}

// HasBase reports whether the snapshot has a base of a database in the volume.
func (v *VolumeSnapshot) HasBase(volume string) bool {
	return slices.ContainsFunc(v.Bases, func(b DatabaseBase) bool { return b.Volume == volume })
}

// replacedSince reports whether a volume's data was replaced after v. A snapshot that was imported afterwards has no mark.
func (s *State) replacedSince(v *VolumeSnapshot, volume string) bool {
	return slices.Contains(v.Forked, volume) || slices.Contains(v.Discarded, volume) ||
		slices.ContainsFunc(s.Project(v.Project).Volumes, func(r VolumeRecord) bool { return r.Name == volume && r.Base > v.Number })
}

// LostAfter returns the time after which a complete failover has lost the writes to a volume.
func (f *Failover) LostAfter(volume string) Time {
	if i := slices.IndexFunc(f.Replays, func(r Replay) bool { return r.Volume == volume }); i >= 0 {
		return max(f.SnapshotAt, f.Replays[i].Until)
	}
	return f.SnapshotAt
}

// Outcome describes what a complete failover has lost, and its warnings. snapshotAt is SnapshotAt as the reader expects it.
func (f *Failover) Outcome(snapshotAt string) string {
	var parts []string
	switch behind := slices.DeleteFunc(slices.Clone(f.Volumes), func(name string) bool { return f.LostAfter(name) > f.SnapshotAt }); {
	case len(behind) == len(f.Volumes):
		parts = []string{"writes after " + snapshotAt + " were lost"}
	case len(behind) > 0:
		parts = []string{"writes to " + strings.Join(behind, ", ") + " after " + snapshotAt + " were lost"}
	}
	return strings.Join(append(parts, f.Warnings()...), "; ")
}

// Result describes a replay that has finished.
func (r Replay) Result() string {
	text := "the database in volume " + r.Volume + " was not rolled forward"
	switch {
	case r.Until != 0:
		text = "the database in volume " + r.Volume + " was rolled forward, and lost only the commits after " + r.Until.Std().UTC().Format(failoverTime)
	case r.Error == "":
		text += ", because no later commit was found"
	}
	if r.Base != 0 {
		text += fmt.Sprintf("; it was rebuilt from snapshot %d, the newest that could be rolled forward, and has that snapshot's configuration files", r.Base)
	}
	if r.Error != "" {
		text += "; later commits may exist (see kontiki db status): " + r.Error
	}
	return text
}

// validReplays reports whether a node's report has the results of the planned replays, or none.
func validReplays(planned, reported []Replay) bool {
	return len(reported) == 0 || slices.EqualFunc(planned, reported, func(a, b Replay) bool {
		return a.Volume == b.Volume && b.Until >= 0 && len(b.Error) <= MaxSnapshotError && Printable(b.Error)
	})
}
