package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"kontiki/internal/base/feature"
)

// TrashRetention is how long the trash keeps an entry.
const TrashRetention = 7 * 24 * time.Hour

// TrashedWithProject is the Reason of the entries for the current volumes that a project had when it was deleted.
const TrashedWithProject = "the project was deleted"

// trashedByRestore is the Reason of the entries for the data that a TrashRestore has replaced.
const trashedByRestore = "replaced by a volume from the trash"

// TrashedLeftover is the Reason of the entries for unrecorded volumes that a node finds from before their project was deleted or created.
const TrashedLeftover = "left by a deleted project"

// TrashedStale begins the reason of a stale volume that was deleted with its project.
const TrashedStale = "stale volume: "

// TrashEntry is deleted volume data that is still on its node. Like a stale volume, it is set aside in the state alone: it is
// one generation of a project's volume, which no container mounts. Entries outlive their project.
type TrashEntry struct {
	ID      string `json:"id"`
	Project string `json:"project"`
	// ProjectIndex is the CreateIndex of the project that had the data, or 0 if that is unknown. It distinguishes the project
	// from a later one with the same name.
	ProjectIndex uint64 `json:"project_index,omitempty"`
	Name         string `json:"name"`
	Node         string `json:"node"`
	Generation   uint64 `json:"generation"`     // see VolumeGeneration
	Path         string `json:"path,omitempty"` // see VolumeRecord
	Reason       string `json:"reason"`
	// WrittenBy is set if the entry holds the data of a database.
	WrittenBy VolumeWriter `json:"written_by,omitzero"`
	// Size is the number of bytes of data. Until the node has measured it, it is taken from a snapshot, or is omitted.
	Size      int64 `json:"size,omitempty"`
	Measured  bool  `json:"measured,omitempty"`
	DeletedAt Time  `json:"deleted_at"`
	ExpiresAt Time  `json:"expires_at"`
	Purging   bool  `json:"purging,omitempty"` // the node has yet to remove the data
	// Missing is set while the node cannot find data that the project had, which may return with a disk, and once the node is removed.
	Missing bool `json:"missing,omitempty"`
	// SupersededIn is the CreateIndex of the project into which another copy of the entry's replicated database has been restored, or 0.
	SupersededIn uint64 `json:"superseded_in,omitempty"`
	// Snapshot is the last snapshot of a deleted project's volume. The nodes keep their copies of it, but create no new ones.
	Snapshot *VolumeSnapshot `json:"snapshot,omitempty"`
	// Modified is the data's latest modification time when it was measured. Changed is set if it had changed when the entry was to
	// expire. The entry may then be from a restored state, and the volume may have been in use again since.
	Modified Time `json:"-" cbor:"modified,omitempty"`
	Changed  bool `json:"-" cbor:"changed,omitempty"`
	// Recorded is set if the project listed the data as a volume or a stale volume. Other entries may never have had any.
	Recorded bool `json:"-" cbor:"recorded,omitempty"`
	Added    bool `json:"-" cbor:"added,omitempty"` // see VolumeRecord
	// VolumeID is the VolumeRecord.ID, by which a volume that is restored while it is missing is recognized if its disk returns.
	VolumeID string `json:"-" cbor:"volume_id,omitempty"`
	// Env holds the variables that the project had when it was deleted, and those that a restore has replaced with the volume, because
	// its data may be useless without them.
	Env map[string]Sealed `json:"-" cbor:"env,omitempty"`
	// EnvIndex is the index of the first restore that added values to Env, or 0.
	EnvIndex uint64 `json:"-" cbor:"env_index,omitempty"`
	// SnapshotKey and LastSnapshot are those of the deleted project. A backup finds its project's later snapshots by that key.
	SnapshotKey  *Sealed `json:"-" cbor:"snapshot_key,omitempty"`
	LastSnapshot uint64  `json:"-" cbor:"last_snapshot,omitempty"`
	// Uptime is the cluster's uptime when the retention began.
	Uptime Millis `json:"-" cbor:"uptime,omitempty"`
	Indexes
}

// ChangedSinceMeasured reports whether a measured entry's data was written to during its retention, given its latest modification time.
// Its containers may still have been stopping at first, which can take an hour.
func (e *TrashEntry) ChangedSinceMeasured(modified Time) bool {
	return modified != e.Modified && modified > e.ExpiresAt-Time(TrashRetention.Milliseconds())+Time(2*hour)
}

// TrashExpired reports whether an entry's retention has ended, both by a wall clock and by the cluster's uptime.
func (s *State) TrashExpired(e *TrashEntry, now Time) bool {
	return now >= e.ExpiresAt && s.UptimeSince(e.Uptime).Std() >= TrashRetention
}

// Trash returns the entries of the trash, oldest first.
func (s *State) Trash() []*TrashEntry {
	return slices.SortedFunc(all[TrashEntry](s, tableTrash), func(a, b *TrashEntry) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
}

// TrashEntry returns the entry with the given ID, or nil.
func (s *State) TrashEntry(id string) *TrashEntry { return get[TrashEntry](s, tableTrash, byID, id) }

// trashOf returns the entries of all projects that have had the name.
func (s *State) trashOf(project string) []*TrashEntry {
	return collect(walk[TrashEntry](s.txn.Get(tableTrash, byProject+"_prefix", key(project))))
}

// TrashEntryOf returns the entry for one generation of a volume on a node, or nil.
func (s *State) TrashEntryOf(project, name, node string, generation uint64) *TrashEntry {
	for _, e := range s.trashOf(project) {
		if e.is(name, node) && e.Generation == generation {
			return e
		}
	}
	return nil
}

// is reports whether the entry is a generation of the volume.
func (e *TrashEntry) is(name, node string) bool { return e.Name == name && e.Node == node }

// ProjectDeleted reports whether the project that had the entry's data no longer exists. Another may have its name.
func (s *State) ProjectDeleted(e *TrashEntry) bool {
	p := s.Project(e.Project)
	return p == nil || p.CreateIndex != e.ProjectIndex
}

// HasVolumeData reports whether one generation of a volume on a node is a recorded volume, a standby's, a stale volume or in the trash.
func (s *State) HasVolumeData(project, name, node string, generation uint64) bool {
	if p := s.Project(project); p != nil {
		if i := p.volume(name, node); i >= 0 && p.Volumes[i].mayExist() && p.VolumeGeneration(name, node) == generation ||
			s.IsStandbyVolume(project, name, node) && p.VolumeGeneration(name, node) == generation ||
			slices.ContainsFunc(p.StaleVolumes, StaleVolumeDelete{Name: name, Node: node, Generation: generation}.matches) {
			return true
		}
	}
	return s.TrashEntryOf(project, name, node, generation) != nil
}

// mayExist reports whether the node may have the volume's data. A missing volume that the node once had may return with its disk; one
// that awaits its first restore cannot.
func (r VolumeRecord) mayExist() bool { return r.Missing == "" || r.ID != "" || r.Epoch > 0 }

// addTrash stores a new entry, unless its data is gone with its node and it has no snapshot.
func (t *tx) addTrash(e TrashEntry) {
	if e.Missing = t.state().Node(e.Node) == nil; e.Missing && e.Snapshot == nil {
		return
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s %s %s %d", t.index, e.Project, e.Name, e.Node, e.Generation))
	e.ID, e.DeletedAt = hex.EncodeToString(sum[:6]), t.now
	t.startRetention(&e)
	put(t, tableTrash, &e, &e.Indexes)
}

// trashRecord adds an entry for a recorded volume, and leaves the project unchanged.
func (t *tx) trashRecord(p *Project, r VolumeRecord, reason string) {
	e := TrashEntry{Project: p.Name, ProjectIndex: p.CreateIndex, Name: r.Name, Node: r.Node, Generation: p.VolumeGeneration(r.Name, r.Node), Path: r.Path, Added: r.Added, Reason: reason}
	if p.volume(r.Name, r.Node) >= 0 { // other data of that name may be from another image
		e.WrittenBy, e.Recorded = p.VolumeWriters[r.Name], true
	}
	if v := t.state().LatestSnapshot(p.Name, r.Name, r.Node); v != nil {
		e.Size = v.Sizes[r.Name]
	}
	if reason == TrashedWithProject { // otherwise the snapshots stay with the project
		e.Snapshot, e.VolumeID = t.state().snapshotForTrash(p, r), r.ID
	}
	t.addTrash(e)
}

// trashVolume moves a node's data of a volume to the trash. If the node needs the volume again, it uses a new Docker volume.
func (t *tx) trashVolume(project, name, node, reason string) {
	if g := t.state().GroupOfVolume(project, name); g != nil && (g.MemberOn(node) != nil || t.state().Project(project).volume(name, node) >= 0) {
		t.dropGroup(g)
	}
	p := t.state().Project(project)
	r := VolumeRecord{Name: name, Node: node}
	if i := p.volume(name, node); i >= 0 {
		r = p.Volumes[i]
	}
	t.trashRecord(p, r, reason)
	t.editVolumes(project, func(p *Project) {
		p.Volumes = slices.DeleteFunc(p.Volumes, func(o VolumeRecord) bool { return o == r })
	})
	t.skipTrashed(project, name, node)
}

// discardVolume moves a recorded volume to the trash and ends its lineage, so that a failover does not bring the data back.
func (t *tx) discardVolume(project string, r VolumeRecord, reason string) {
	if r.Missing != "" {
		t.holdLastSnapshot(project, r, 0)
	}
	t.trashVolume(project, r.Name, r.Node, reason) // before the fork, because it takes the size from a snapshot in the lineage
	t.forkLineage(project, []string{r.Name}, r.Node, 0)
}

// UsesTrash reports whether a project's volumes go to the trash when it is deleted. Those of previews are disposable.
func (s *State) UsesTrash(p *Project) bool { return s.Has(feature.Trash) && !IsPreviewName(p.Name) }

// DeletionDigest identifies a project, its live deployment, and the volumes that deleting it would move to the trash or lose.
func (s *State) DeletionDigest(p *Project) string {
	sum := sha256.New()
	fmt.Fprintln(sum, p.CreateIndex, p.Active, len(p.StaleVolumes))
	for _, r := range s.Volumes(p) {
		fmt.Fprintln(sum, r.Name, r.Node, p.VolumeGeneration(r.Name, r.Node), r.Missing != "", s.Node(r.Node) != nil)
		for _, node := range s.StandbyVolumes(p.Name, r.Name) {
			fmt.Fprintln(sum, node)
		}
	}
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// trashProject adds entries for the recorded and stale volumes of a project that is being deleted, and keeps its variables
// and snapshot key with its entries. The nodes add any other volumes that they find. A preview's entries are purged instead, because the nodes
// remove all of its volumes. standbys selects the stale volumes that were current until this deletion.
func (t *tx) trashProject(p *Project, standbys []StaleVolumeDelete) {
	if !t.state().UsesTrash(p) {
		for _, old := range t.state().trashOf(p.Name) {
			t.purgeTrash(*old)
		}
		return
	}
	current := t.state().withoutOutdated(p)
	for _, r := range p.Volumes {
		if current.volume(r.Name, r.Node) >= 0 {
			t.trashRecord(p, r, TrashedWithProject)
		} else { // only the deployments, which are deleted too, show that it is outdated
			t.trashRecord(p, r, TrashedStale+"left by a former replica")
		}
	}
	for _, v := range p.StaleVolumes {
		reason := TrashedStale + v.Reason
		if slices.Contains(standbys, StaleVolumeDelete{Name: v.Name, Node: v.Node, Generation: v.Generation}) {
			reason = TrashedStandby
		}
		t.addTrash(TrashEntry{Project: p.Name, ProjectIndex: p.CreateIndex, Name: v.Name, Node: v.Node, Generation: v.Generation, Reason: reason, Purging: v.Deleting, Recorded: true, WrittenBy: v.WrittenBy})
	}
	env := t.state().variablesForTrash(p)
	for _, old := range t.state().trashOf(p.Name) {
		if e := *old; e.ProjectIndex == p.CreateIndex && !e.Purging {
			e.Env, e.SnapshotKey, e.LastSnapshot = envOver(env, e.Env), p.SnapshotKey, p.LastSnapshot
			put(t, tableTrash, &e, &e.Indexes)
		}
	}
}

// variablesForTrash returns the project's variables, and those that its live deployment has from flags, such as a database's password.
// If both have a name, it keeps the project's value, which may have been generated. The user can pass the flag again. A change that
// has never been applied does not replace the running value, because the data may need that.
func (s *State) variablesForTrash(p *Project) map[string]Sealed {
	live := s.ActiveOf(p)
	if live == nil {
		return p.Env
	}
	env := s.CurrentEnv(p, live)
	maps.DeleteFunc(env, func(name string, _ Sealed) bool { return live.SetBy[EnvKey(name)] == SetByFile })
	running, applied := s.RunningVariables(p), uint64(0)
	for d := range s.DeploymentsOf(p.Name, 0) { // a rollback does not undo what a later deployment has written
		if d.Status == StatusActive || d.Status == StatusSuperseded {
			applied = max(applied, s.envSince(d))
		}
	}
	maps.DeleteFunc(running, func(name string, _ Sealed) bool { return !p.changedSince(name, applied) || p.EnvChanged[name].Restored })
	if env = envOver(envOver(env, p.Env), running); checkEnv(env, s.Level()) != nil { // they could not be restored
		return p.Env
	}
	return env
}

// purgeTrash orders an entry's node to remove its data, and releases its snapshot.
func (t *tx) purgeTrash(e TrashEntry) {
	if t.state().Node(e.Node) == nil {
		erase(t, tableTrash, &e)
		return
	}
	e.Purging, e.Env, e.SnapshotKey, e.Snapshot = true, nil, nil, nil
	put(t, tableTrash, &e, &e.Indexes)
}

// avoidTrash makes a new project use other Docker volumes than those of its deleted namesakes.
func (t *tx) avoidTrash(project string) {
	for _, e := range t.state().trashOf(project) {
		t.skipTrashed(project, e.Name, e.Node)
	}
}

// skipTrashed raises a volume's generation on a node if the current one is in the trash.
func (t *tx) skipTrashed(project, name, node string) {
	if p := t.state().Project(project); p != nil && t.state().TrashEntryOf(project, name, node, p.VolumeGeneration(name, node)) != nil {
		t.putGeneration(project, VolumeGeneration{Name: name, Node: node, Generation: t.nextGeneration(p, name, node), Trashed: true})
	}
}

// forgetMoves lets the nodes that a volume was moved from create it again, once no node has it.
func (t *tx) forgetMoves(project, name string) {
	p := t.state().Project(project)
	if slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == name }) {
		return
	}
	for _, g := range p.VolumeGenerations {
		if g.Name == name && !g.Trashed {
			g.Trashed = true
			t.putGeneration(project, g)
		}
	}
}

// nextGeneration returns a generation above the current one and above those that are stale or in the trash.
func (t *tx) nextGeneration(p *Project, name, node string) uint64 {
	last := p.VolumeGeneration(name, node)
	for _, v := range p.StaleVolumes {
		if v.Name == name && v.Node == node {
			last = max(last, v.Generation)
		}
	}
	for _, e := range t.state().trashOf(p.Name) {
		if e.is(name, node) {
			last = max(last, e.Generation)
		}
	}
	return last + 1
}

// putGeneration selects the Docker volume that a node uses for a volume.
func (t *tx) putGeneration(project string, g VolumeGeneration) {
	p := *t.state().Project(project)
	p.VolumeGenerations = append(slices.DeleteFunc(slices.Clone(p.VolumeGenerations), func(o VolumeGeneration) bool { return o.Name == g.Name && o.Node == g.Node }), g)
	put(t, tableProjects, &p, &p.Indexes)
}

// dropGeneration forgets that a purged entry raised its volume's generation, if nothing has used the volume since. Each saved
// source folder has a new name, so the project would otherwise grow with every deployment.
func (t *tx) dropGeneration(e *TrashEntry) {
	s, raised := t.state(), VolumeGeneration{Name: e.Name, Node: e.Node, Generation: 1, Trashed: true}
	old := s.Project(e.Project)
	if old == nil || e.Generation != 0 || !slices.Contains(old.VolumeGenerations, raised) || old.volume(e.Name, e.Node) >= 0 || old.Restore.Active() ||
		slices.ContainsFunc(collect(s.WorkloadsOf(e.Project)), func(w *Deployment) bool { return w.mounts(e.Name) }) {
		return
	}
	p := *old
	p.VolumeGenerations = slices.DeleteFunc(slices.Clone(p.VolumeGenerations), func(g VolumeGeneration) bool { return g == raised })
	put(t, tableProjects, &p, &p.Indexes)
}

// startRetention keeps an entry for TrashRetention from now.
func (t *tx) startRetention(e *TrashEntry) {
	e.ExpiresAt, e.Uptime = max(e.ExpiresAt, t.now+Time(TrashRetention.Milliseconds())), t.state().Uptime()
}

// extendTrash restarts the retention of the entries that have expired while their node was lost, because they could be neither
// restored nor exported then.
func (t *tx) extendTrash(node string) {
	for _, old := range t.state().Trash() {
		if e := *old; e.Node == node && !e.Purging && t.state().TrashExpired(old, t.now) {
			t.startRetention(&e)
			put(t, tableTrash, &e, &e.Indexes)
		}
	}
}
