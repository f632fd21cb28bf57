package fsm

import (
	"cmp"
	"slices"

	"kontiki/errs"
)

// VolumeDelete moves a volume that no running service mounts to the trash.
type VolumeDelete struct {
	Project string `cbor:"project"`
	Name    string `cbor:"name"`
	Node    string `cbor:"node,omitempty"` // empty selects every node
}

// Kind implements Body.
func (VolumeDelete) Kind() Kind { return "volume.delete" }

// VolumeKeep records a volume in which a failed or canceled deployment has left data, so that later deployments use it.
type VolumeKeep struct {
	Project    string `cbor:"project"`
	Deployment string `cbor:"deployment"`
	Name       string `cbor:"name"`
	Node       string `cbor:"node"`
	Generation uint64 `cbor:"generation,omitempty"`
}

// Kind implements Body.
func (VolumeKeep) Kind() Kind { return "volume.keep" }

// TrashAdd is a node's request to put data that the state does not list into the trash. It is idempotent. The fields are
// those of TrashEntry.
type TrashAdd struct {
	Project    string `cbor:"project"`
	Name       string `cbor:"name"`
	Node       string `cbor:"node"`
	Generation uint64 `cbor:"generation,omitempty"`
	// Index is the CreateIndex of the deployment that the data was created for. It shows whether the data belongs to the
	// current project of that name.
	Index  uint64 `cbor:"index,omitempty"`
	Reason string `cbor:"reason"`
}

// Kind implements Body.
func (TrashAdd) Kind() Kind { return "trash.add" }

// TrashPurge orders a node to permanently remove the data of an entry.
type TrashPurge struct {
	Project string `cbor:"project"`
	ID      string `cbor:"id"`
}

// Kind implements Body.
func (TrashPurge) Kind() Kind { return "trash.purge" }

// TrashExport records the download of an entry in the audit log. It changes nothing else.
type TrashExport TrashPurge

// Kind implements Body.
func (TrashExport) Kind() Kind { return "trash.export" }

// TrashEvent is what a node reports about an entry.
type TrashEvent string

// The events.
const (
	TrashMeasured TrashEvent = "measured"
	TrashExpired  TrashEvent = "expired"
	TrashMissing  TrashEvent = "missing" // the node cannot find the data
	TrashGone     TrashEvent = "gone"    // the node has purged the data
)

// TrashReport is a node's report about one of its entries.
type TrashReport struct {
	ID    string     `cbor:"id"`
	Event TrashEvent `cbor:"event"`
	Size  int64      `cbor:"size,omitempty"` // for TrashMeasured
	// Modified is the data's latest modification time, for TrashMeasured; see TrashEntry.Modified.
	Modified Time `cbor:"modified,omitempty"`
}

// Kind implements Body.
func (TrashReport) Kind() Kind { return "trash.report" }

func init() {
	registerAt(Level9, true, applyVolumeDelete, func(b VolumeDelete) string { return b.Project })
	registerAt(Level9, false, applyVolumeKeep, func(b VolumeKeep) string { return b.Project })
	registerAt(Level9, false, applyTrashAdd, func(b TrashAdd) string { return b.Project })
	registerAt(Level9, true, applyTrashPurge, func(b TrashPurge) string { return b.Project })
	registerAt(Level9, true, applyTrashExport, func(b TrashExport) string { return b.Project })
	registerAt(Level9, false, applyTrashReport, func(b TrashReport) string { return b.ID })
}

func (b VolumeDelete) changes(*State) []string { return []string{clip(b.Name)} }

// Select returns the volumes to delete, or an error if they cannot be deleted now.
func (b VolumeDelete) Select(s *State) ([]VolumeRecord, error) {
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	records := slices.DeleteFunc(slices.Clone(p.Volumes), func(r VolumeRecord) bool { return r.Name != b.Name || b.Node != "" && r.Node != b.Node })
	if len(records) == 0 {
		return nil, errs.New(errs.NotFound, "project %q has no matching volume", p.Name).WithHint("list its volumes: kontiki volume list %s", p.Name)
	}
	for g := range s.DatabaseGroupsOf(p.Name) {
		if err := s.checkRemovable(g); err != nil && g.Volume == b.Name {
			return records, err
		}
	}
	return records, cmp.Or(s.checkNotRestoring(p, records), s.checkVolumeIdle(p, b.Name, b.Node))
}

// checkVolumeIdle returns an error if anything uses a volume on the node, or is about to. An empty node means any node.
func (s *State) checkVolumeIdle(p *Project, name, node string) error {
	for w := range s.WorkloadsOf(p.Name) {
		switch unbuilt := w.Artifact == nil && !w.IsImage() && !w.Status.Terminal(); { // its source may declare the volume
		case !w.mounts(name) && !unbuilt:
		case w.Status == StatusQueued || w.Status == StatusRunning:
			return errs.New(errs.Conflict, "volume %q may be used by deployment #%d, which is in progress", name, w.Number).
				WithHint("wait for the deployment to finish, or cancel it: kontiki cancel %s", cmp.Or(w.Parent, w.ID))
		case w.Live() && (node == "" || w.Serves(node) || slices.Contains(w.Targets, node)):
			return errs.New(errs.Conflict, "volume %q is in use by %s", name, w.DisplayName()).
				WithHint("deploy without the volume, or stop the project first: kontiki stop %s", p.Name)
		case s.JobUsing(w) != nil:
			return errs.New(errs.Conflict, "volume %q is in use by job %s", name, s.JobUsing(w).Spec.Name).WithHint("try again when its run has finished")
		}
	}
	for d := range s.DeploymentsIn(StatusQueued) { // a parent has no children until it starts
		adds := d.Database != nil && slices.ContainsFunc(d.Database.Spec.Container.Volumes, func(v Volume) bool { return v.Name == name })
		if d.Project == p.Name && (adds || slices.ContainsFunc(s.Workloads(d), func(w *Deployment) bool { return w.mounts(name) })) {
			return errs.New(errs.Conflict, "volume %q will be used by deployment #%d, which is queued", name, d.Number).
				WithHint("wait for the deployment to finish, or cancel it: kontiki cancel %s", d.ID)
		}
	}
	for _, j := range s.jobsMounting(p.Name, name, node) {
		if s.JobEnabled(j) {
			return errs.New(errs.Conflict, "volume %q is in use by job %s", name, j.Spec.Name).
				WithHint("deploy without the volume, or stop the job first: kontiki stop %s %s", p.Name, j.Spec.Name)
		}
	}
	if p.Failover.Active() {
		return errs.New(errs.Conflict, "a failover of project %q is in progress", p.Name).WithHint("try again when it has finished")
	}
	for _, v := range s.VolumeSnapshots(p.Name) {
		if v.Status == SnapshotPending && slices.Contains(v.Volumes, name) && (node == "" || v.Node == node) {
			return errs.New(errs.Conflict, "snapshot %d of volume %q is in progress", v.Number, name).
				WithHint("try again when it has finished, or cancel it: kontiki volume delete-snapshot %s %d", p.Name, v.Number)
		}
	}
	return nil
}

func applyVolumeDelete(t *tx, cmd Command, b VolumeDelete) (any, error) {
	records, err := b.Select(t.state())
	if err == nil {
		err = t.checkLeases(b.Project, records)
	}
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		t.discardVolume(b.Project, r, "deleted by "+cmd.Actor)
		t.holdBackupOf(b.Project, r)
	}
	t.forgetMoves(b.Project, b.Name)
	return nil, nil
}

// TrashedAfterFailure is the Reason of an entry with a failed deployment's volume that the project does not use.
const TrashedAfterFailure = "left by a failed deployment"

func applyVolumeKeep(t *tx, _ Command, b VolumeKeep) (any, error) {
	s := t.state()
	p, d := s.Project(b.Project), s.Deployment(b.Deployment)
	if p == nil || d == nil || d.Project != p.Name || !s.staying(b.Node) || CheckVolumeName(b.Name) != nil || p.VolumeGeneration(b.Name, b.Node) != b.Generation {
		return nil, errs.New(errs.StaleReport, "outdated report: node %q no longer has volume %q of project %q", clip(b.Node), clip(b.Name), clip(b.Project))
	}
	if p.volume(b.Name, b.Node) >= 0 || s.IsStandbyVolume(p.Name, b.Name, b.Node) {
		return nil, nil
	}
	replicas := d.Targets                   // the nodes that may each have the volume
	if !slices.Contains(replicas, b.Node) { // the deployment was reassigned from this node
		replicas = nil
	}
	// A retry may have started on another node before this report. Its data must remain the only current data.
	retried := func(n *Node) bool { return !slices.Contains(replicas, n.ID) && s.expectsVolume(p, b.Name, n.ID) }
	// The services' other volumes may have left the node. They could not start with one volume here and one there.
	users := s.volumeUsers(p, []string{b.Name})
	if d.mounts(b.Name) {
		users = append(users, d)
	}
	together := func(name string) bool {
		return name == b.Name || slices.ContainsFunc(users, func(w *Deployment) bool { return w.mounts(name) })
	}
	elsewhere := func(r VolumeRecord) bool {
		return together(r.Name) && !slices.Contains(replicas, r.Node) && p.volume(r.Name, b.Node) < 0
	}
	receives := func(n *Node) bool {
		return !slices.Contains(replicas, n.ID) && slices.ContainsFunc(p.Incoming(n.ID), together)
	}
	if nodes := collect(s.Nodes()); slices.ContainsFunc(p.Volumes, elsewhere) || slices.ContainsFunc(nodes, receives) ||
		!s.expectsVolume(p, b.Name, b.Node) && slices.ContainsFunc(nodes, retried) {
		t.trashVolume(p.Name, b.Name, b.Node, TrashedAfterFailure)
		return nil, nil
	}
	t.editVolumes(p.Name, func(p *Project) {
		p.record(b.Name, b.Node)
		if i := slices.IndexFunc(d.Spec.Container.Volumes, func(v Volume) bool { return v.Name == b.Name }); i >= 0 {
			t.recordMount(p, d, d.Spec.Container.Volumes[i], b.Node)
		}
	})
	return nil, nil
}

func applyTrashAdd(t *tx, _ Command, b TrashAdd) (any, error) {
	s := t.state()
	if CheckProjectName(b.Project) != nil || b.Name == "" || b.Generation > 1<<32 ||
		slices.ContainsFunc([]string{b.Name, b.Reason}, func(text string) bool { return len(text) > 1000 || !Printable(text) }) {
		return nil, errs.New(errs.BadCommand, "the trash entry for project %q is not valid", clip(b.Project))
	}
	if s.Node(b.Node) == nil {
		return nil, notFound("node", b.Node)
	}
	if s.HasVolumeData(b.Project, b.Name, b.Node, b.Generation) {
		return nil, nil
	}
	e := TrashEntry{Project: b.Project, Name: b.Name, Node: b.Node, Generation: b.Generation, Reason: b.Reason}
	if p := s.Project(b.Project); p != nil && b.Index >= p.CreateIndex {
		e.ProjectIndex = p.CreateIndex
	}
	t.addTrash(e)
	t.skipTrashed(b.Project, b.Name, b.Node)
	return nil, nil
}

// TrashEntryNotFound returns the error for an entry that does not exist, or that the caller may not see.
func TrashEntryNotFound(id string) *errs.Error {
	return errs.New(errs.NotFound, "trash entry %q not found", clip(id)).WithHint("list the entries: kontiki volume trash list")
}

func (b TrashPurge) changes(s *State) []string { return s.describeTrash(b.ID) }

// describeTrash names entries for the audit log.
func (s *State) describeTrash(ids ...string) (names []string) {
	for _, id := range ids {
		if e := s.TrashEntry(id); e != nil {
			names = append(names, e.Name+" on "+e.Node)
		}
	}
	return names
}

func applyTrashPurge(t *tx, _ Command, b TrashPurge) (any, error) {
	old := t.state().TrashEntry(b.ID)
	if old == nil || old.Project != b.Project {
		return nil, TrashEntryNotFound(b.ID)
	}
	t.purgeTrash(*old)
	return nil, nil
}

func (b TrashExport) changes(s *State) []string { return s.describeTrash(b.ID) }

func applyTrashExport(t *tx, _ Command, b TrashExport) (any, error) {
	switch e := t.state().TrashEntry(b.ID); {
	case e == nil || e.Project != b.Project:
		return nil, TrashEntryNotFound(b.ID)
	case e.Purging:
		return nil, errs.New(errs.Conflict, "trash entry %s is being purged", e.ID)
	case t.state().Node(e.Node) == nil:
		return nil, errs.New(errs.Conflict, "trash entry %s has only a snapshot, because node %s was removed", e.ID, e.Node).
			WithHint("restore the entry, and then export the snapshot with kontiki volume export")
	}
	return nil, nil
}

func applyTrashReport(t *tx, _ Command, b TrashReport) (any, error) {
	old := t.state().TrashEntry(b.ID)
	if old == nil {
		return nil, errs.New(errs.StaleReport, "outdated report: trash entry %q no longer exists", clip(b.ID))
	}
	e := *old
	switch {
	case b.Event == TrashGone, b.Event == TrashMissing && !e.Recorded:
		erase(t, tableTrash, old)
		t.dropGeneration(old)
		return nil, nil
	case b.Event == TrashMissing && !e.Measured && !e.Missing:
		e.Missing = true
		t.startRetention(&e)
	case b.Event == TrashMeasured && (!e.Measured || e.ChangedSinceMeasured(b.Modified) && !e.Purging):
		// The data of a node that was down could not be exported, so its retention starts now.
		e.Changed = e.Measured
		e.Size, e.Modified, e.Measured, e.Missing = max(b.Size, 0), b.Modified, true, false
		t.startRetention(&e)
	case b.Event == TrashExpired && t.state().TrashExpired(old, t.now) && !t.state().lost(e.Node): // see extendTrash
		t.purgeTrash(e)
		return nil, nil
	default:
		return nil, errs.New(errs.StaleReport, "outdated report: trash entry %q has changed", e.ID)
	}
	put(t, tableTrash, &e, &e.Indexes)
	return nil, nil
}
