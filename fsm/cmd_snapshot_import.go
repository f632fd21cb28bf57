package fsm

import (
	"cmp"
	"slices"
	"strconv"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// SnapshotsImport adds the snapshots of a catalog in S3 to a project, and creates the project if necessary. It can be
// repeated.
type SnapshotsImport struct {
	Project string `cbor:"project"`
	// Key is the key of the snapshots. If the project has a key, this must be the same sealed value.
	Key       Sealed           `cbor:"key"`
	Last      uint64           `cbor:"last"`      // the highest snapshot number that has been used
	Snapshots []VolumeSnapshot `cbor:"snapshots"` // oldest first
	// Catalog is the S3 URL of the catalog's directory. More is set if further commands import its older snapshots.
	Catalog string `cbor:"catalog,omitempty"`
	More    bool   `cbor:"more,omitempty"`
	// Expired are the numbers of snapshots that the state lists in the catalog's directory and the catalog no longer does.
	Expired []uint64 `cbor:"expired,omitempty"`
	// Volumes are the volumes that the project had. Those that the state does not know are recorded as missing.
	Volumes []VolumeRecord `cbor:"volumes,omitempty"`
	// Recover restores each missing volume from its newest snapshot.
	Recover bool `cbor:"recover,omitempty"`
	// BackupAt is the time of the backup whose data is in Project.Kept. With Recover, newer snapshots replace that data.
	BackupAt Time `cbor:"backup_at,omitzero"`
	// Archived says how far the WAL in S3 leads from the newest bases. A base that will be rolled forward counts as that recent.
	Archived []ArchivedBase `cbor:"archived,omitempty" level:"9,optional"`
	// Marked is set if a snapshot in any part of the import has discarded volumes, so that the catalog records its lineage.
	Marked bool `cbor:"marked,omitempty" level:"9,optional"`
	// Generated has the project's variables that GeneratedVariable recognizes. Those that the project lacks are added.
	Generated map[string]Sealed `cbor:"generated,omitempty" level:"9,optional"`
}

// ArchivedBase is a base with the time of the last commit that can be replayed on it.
type ArchivedBase struct {
	Base  DatabaseBase `cbor:"base"`
	Until Time         `cbor:"until"`
}

// Kind implements Body.
func (SnapshotsImport) Kind() Kind { return "snapshot.import" }

// A command is full once it has this many snapshots, or bytes of them.
const (
	importBatch      = 100
	importBatchBytes = 128 << 10
)

// Split returns commands of limited size that together have the effect of b. The first has the newest snapshots. Only that one
// is compared with a backup's data, so it also has the newest snapshot of each volume on each node.
func (b SnapshotsImport) Split() (out []SnapshotsImport) {
	var newest, rest []int // indexes, newest first
	latest := map[[2]string]Time{}
	for i, v := range slices.Backward(b.Snapshots) {
		b.Marked = b.Marked || len(v.Discarded) > 0
		first := false
		for _, name := range v.Volumes {
			key := [2]string{name, v.Node}
			// A renumbered snapshot, or one from an earlier catalog, is out of order.
			if at, seen := latest[key]; (!seen || v.Instant() > at) && !slices.Contains(v.Discarded, name) {
				latest[key], first = v.Instant(), true
			}
		}
		if first {
			newest = append(newest, i)
		} else {
			rest = append(rest, i)
		}
	}
	for chosen := newest; len(out) == 0 || len(rest) > 0; chosen = nil {
		for size := 0; len(rest) > 0 && len(chosen) < importBatch && size < importBatchBytes; rest = rest[1:] {
			chosen, size = append(chosen, rest[0]), size+len(encode(b.Snapshots[rest[0]]))
		}
		part := b
		part.Snapshots, part.More = nil, len(rest) > 0
		for _, i := range slices.Sorted(slices.Values(chosen)) {
			part.Snapshots = append(part.Snapshots, b.Snapshots[i])
		}
		if len(out) > 0 {
			part.Expired, part.BackupAt, part.Archived, part.Generated = nil, 0, nil, nil
		}
		out = append(out, part)
	}
	return out
}

func init() {
	registerAt(Level8, true, applySnapshotsImport, func(b SnapshotsImport) string { return b.Project })
}

const (
	maxImported       = 10_000
	maxSnapshotNumber = 1 << 53
	notRestored       = "its data has not been restored yet"
)

func validRecords(records []VolumeRecord) bool {
	return len(records) <= maxImported && !slices.ContainsFunc(records, func(r VolumeRecord) bool {
		return !validVolumeName(r.Name) || CheckName("node", r.Node) != nil || len(r.Path) > maxPath || !Printable(r.Path)
	})
}

func validVolumeName(name string) bool { return name != "" && len(name) <= maxPath && Printable(name) }

func (b SnapshotsImport) check() error {
	invalid := func(v VolumeSnapshot) bool {
		return v.Number == 0 || v.Number > b.Last || !ValidDigest(v.Root) || !validS3(v.S3) || CheckName("node", v.Node) != nil ||
			len(v.Volumes) == 0 || slices.ContainsFunc(v.Volumes, func(name string) bool { return !validVolumeName(name) }) ||
			slices.ContainsFunc(v.OtherS3, func(url string) bool { return !validS3(url) })
	}
	if len(b.Snapshots) > maxImported || b.Last > maxSnapshotNumber || slices.ContainsFunc(b.Snapshots, invalid) || !validRecords(b.Volumes) ||
		b.Catalog != "" && !validS3(b.Catalog) {
		return errs.New(errs.BadCommand, "the snapshot catalog of project %q is not valid", clip(b.Project))
	}
	if len(b.Generated) > 0 {
		if err := checkEnv(b.Generated, Level9); err != nil {
			return err
		}
	}
	return b.Key.check("key", "")
}

func applySnapshotsImport(t *tx, _ Command, b SnapshotsImport) (any, error) {
	if err := b.check(); err != nil {
		return nil, err
	}
	switch p := t.state().Project(b.Project); {
	case p == nil:
		if err := t.createProject(ProjectCreate{Name: b.Project}); err != nil {
			return nil, err
		}
	case p.SnapshotKey != nil && !p.SnapshotKey.equal(b.Key):
		return nil, errs.New(errs.Conflict, "the snapshot key of project %q has changed", p.Name).WithHint("try again")
	}
	t.importSnapshots(b)
	return nil, nil
}

// snapshotIdentity returns what identifies a snapshot across imports, which may renumber it. From level 9 on, snapshots of
// unchanged volumes share a root.
func (t *tx) snapshotIdentity(v *VolumeSnapshot) string {
	if !t.has(feature.UnchangedSnapshots) {
		return v.Root
	}
	return v.Root + " " + strconv.FormatInt(int64(v.CreatedAt), 10)
}

// importSnapshots applies a valid import to a project that exists.
func (t *tx) importSnapshots(b SnapshotsImport) {
	s := t.state()
	p := *s.Project(b.Project)
	current, backedUp := b.Last >= p.LastSnapshot, p.LastSnapshot
	p.SnapshotKey, p.LastSnapshot = &b.Key, max(p.LastSnapshot, b.Last)
	if env := envOver(b.Generated, p.Env); len(env) > len(p.Env) && checkEnv(env, t.level()) == nil {
		p.Env = env
	}
	if b.More {
		p.UnfinishedImport = b.Catalog
	} else if p.UnfinishedImport == b.Catalog {
		p.UnfinishedImport, p.UnfinishedRestore = "", ""
	}
	existing := map[string]*VolumeSnapshot{}
	for _, old := range s.VolumeSnapshots(p.Name) {
		existing[t.snapshotIdentity(old)] = old
		if slices.Contains(b.Expired, old.Number) && len(old.Copies) == 0 && old.Status == SnapshotComplete && !p.Restore.uses(old.Number) {
			erase(t, tableVolumeSnapshots, old)
		}
	}
	renumbered := map[string]bool{} // by node
	for _, v := range b.Snapshots {
		v.Project, v.Status, v.Error, v.Copies, v.Damaged, v.Indexes = p.Name, SnapshotComplete, "", nil, nil, Indexes{}
		v.Uptime = s.Uptime()
		switch known, other := existing[t.snapshotIdentity(&v)], s.VolumeSnapshot(p.Name, v.Number); {
		case known != nil:
			listed := v.S3
			v = *known
			if t.has(feature.Recovery) { // the catalog's directory has the WAL from before the snapshot's upload there
				v.setS3(cmp.Or(b.Catalog, listed))
			}
			v.setS3(listed) // remembered for its WAL, even if the known directory is kept
			if !t.has(feature.Recovery) || listed != b.Catalog || !s.supersedes(listed, known.S3) {
				v.setS3(cmp.Or(known.S3, listed))
			}
		case other != nil && (other.Status != SnapshotFailed || p.Restore.uses(v.Number)), // the number was used again before the import
			renumbered[v.Node] && t.has(feature.Lineage): // a node's snapshots must keep their order
			p.LastSnapshot++
			v.Number, v.Renumbered, renumbered[v.Node] = p.LastSnapshot, t.has(feature.Lineage), true
		}
		put(t, tableVolumeSnapshots, &v, &v.Indexes)
	}
	t.importLineage(b, current)
	known := p.Volumes
	p.Volumes = slices.Clone(known)
	for _, r := range b.Volumes {
		if !slices.ContainsFunc(known, func(o VolumeRecord) bool { return o.Name == r.Name }) {
			t.recordMissing(&p, r)
		}
	}
	for i, r := range p.Volumes { // a single volume may have moved since the state was backed up
		if t.has(feature.Lineage) && r.Missing != "" && len(nodesOf(p.Volumes, r.Name)) == 1 && len(nodesOf(b.Volumes, r.Name)) <= 1 {
			if v := t.state().ChooseSnapshot(SnapshotQuery{Project: p.Name, Volumes: []string{r.Name}, Now: t.now}).Snapshot; v != nil {
				p.Volumes[i].Shared, p.Volumes[i].SharedBy = v.Number, v.Node
			}
		}
	}
	if b.Recover {
		t.planRecoveries(&p, b, backedUp)
	}
	put(t, tableProjects, &p, &p.Indexes)
}

// recordMissing records a volume from a backup or catalog as missing, so that no service starts without its data. It
// modifies p.Volumes, which must not be shared.
func (t *tx) recordMissing(p *Project, r VolumeRecord) {
	node := t.restoredNode(r.Node)
	missing := VolumeRecord{Name: r.Name, Node: node, Path: r.Path, Missing: notRestored, MissingAt: t.now}
	if t.has(feature.Lineage) {
		missing.Added, missing.IncompleteReplay = r.Added, r.IncompleteReplay // the restored data may lack the same commits
	}
	*p.record(r.Name, node) = missing
}

// restoredNode returns the node under which to record a volume that was on the given node. A volume returns to that
// node if possible. Otherwise the result is not a member, so any node can take the volume.
func (t *tx) restoredNode(node string) string {
	if n := t.state().Node(node); n != nil && (n.State != NodeReady || n.Drain != "" || !n.HasDocker()) {
		return node + "-backup"
	}
	return node
}

// nodesOf returns the nodes on which a volume is recorded.
func nodesOf(records []VolumeRecord, name string) (nodes []string) {
	for _, r := range records {
		if r.Name == name {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// planRecoveries assigns to each missing volume its newest snapshot, unless the backup data in p.Kept is newer. Below
// Level9, a data set from a backup is replaced only as a whole. Snapshots in S3 count even if snapshots_to is unset, because the restore
// of a project has just read their catalog from the bucket that its backup records.
// backedUp is the last snapshot number that the backup knows.
func (t *tx) planRecoveries(p *Project, b SnapshotsImport, backedUp uint64) {
	snapshots := t.state().VolumeSnapshots(p.Name)
	newest := func(name, node string) (best *VolumeSnapshot) {
		// A single volume may have moved, so all of its snapshots count. A replica must not get another replica's data,
		// nor its own from before a move.
		latest := nodesOf(b.Volumes, name)
		single := len(nodesOf(p.Volumes, name)) == 1 && len(latest) <= 1
		if t.has(feature.Lineage) && (single || slices.Contains(latest, node)) {
			q := SnapshotQuery{Project: p.Name, Volumes: []string{name}, Node: node, Now: t.now}
			if single {
				q.Node = ""
			}
			return t.state().ChooseSnapshot(q).Snapshot
		}
		for _, v := range snapshots {
			if v.Restorable() && slices.Contains(v.Volumes, name) && (single || v.Node == node && slices.Contains(latest, node)) && (best == nil || v.Instant() >= best.Instant()) {
				best = v
			}
		}
		return best
	}
	outdated := func(name, node string) bool {
		v, at := newest(name, node), b.BackupAt
		for _, k := range p.Kept {
			if k.From == node && slices.Contains(k.Names, name) {
				at = cmp.Or(k.ReadAt, at)
			}
		}
		if v != nil && b.BackupAt != 0 && at.Ahead(t.now) && t.has(feature.Recovery) { // a clock is wrong
			return v.Number > backedUp && !v.Renumbered
		}
		return b.BackupAt != 0 && v != nil && t.state().recoversUntil(v, name, b.Archived) > at
	}
	if t.has(feature.Recovery) {
		p.dropBackupData(outdated)
	} else {
		p.Kept = slices.DeleteFunc(slices.Clone(p.Kept), func(k KeptVolumes) bool {
			return b.BackupAt != 0 && !slices.ContainsFunc(k.Names, func(name string) bool { return !outdated(name, k.From) })
		})
	}
	if !slices.ContainsFunc(p.Kept, KeptVolumes.waits) {
		p.Kept = nil
	}
	p.Recoveries = nil
	for _, r := range p.Volumes {
		if v := newest(r.Name, r.Node); v != nil && r.Missing != "" && !r.Adopt && !p.Restoring(r) {
			p.Recoveries = append(p.Recoveries, Recovery{r.Name, r.Node, v.Number})
		}
	}
}
