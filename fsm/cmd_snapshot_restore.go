package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// RestoreStart starts a restore from a snapshot.
type RestoreStart struct {
	ID       string `cbor:"id"` // ULID, chosen by the proposer
	Project  string `cbor:"project"`
	Snapshot uint64 `cbor:"snapshot"`
	Volume   string `cbor:"volume,omitempty"`  // "" for all volumes in the snapshot
	To       string `cbor:"to,omitempty"`      // node to restore to; "" for the volumes' node, or any node if there is none
	Source   string `cbor:"source,omitempty"`  // the project that has the snapshot, if it is not Project
	Preview  uint64 `cbor:"preview,omitempty"` // number of the preview to restore into
}

// Kind implements Body.
func (RestoreStart) Kind() Kind { return "snapshot.restore" }

// VolumeImport starts a restore of one volume from an archive, which Node has stored in the format of a snapshot.
type VolumeImport struct {
	ID      string `cbor:"id"` // ULID, chosen by the proposer
	Project string `cbor:"project"`
	Volume  string `cbor:"volume"`
	To      string `cbor:"to,omitempty"` // as in RestoreStart
	Node    string `cbor:"node"`
	Root    string `cbor:"root"`
	// WrittenBy is the database that wrote the data, if it is known.
	WrittenBy VolumeWriter `cbor:"written_by,omitzero" level:"9,optional"`
}

// Kind implements Body.
func (VolumeImport) Kind() Kind { return "volume.import" }

// VolumeExport records in the audit log that a volume's data was downloaded. It changes nothing else.
type VolumeExport struct {
	Project  string `cbor:"project"`
	Snapshot uint64 `cbor:"snapshot"`
	Volume   string `cbor:"volume"`
}

// Kind implements Body.
func (VolumeExport) Kind() Kind { return "volume.export" }

// RestoreCancel cancels a project's restore before it replaces the current data, and starts the services that it has stopped.
type RestoreCancel struct {
	Project string `cbor:"project"`
}

// Kind implements Body.
func (RestoreCancel) Kind() Kind { return "snapshot.restore_cancel" }

// RestoreReport reports that a node has finished a phase of a restore, or has failed at it.
type RestoreReport struct {
	Project string       `cbor:"project"`
	ID      string       `cbor:"id"`
	Phase   RestorePhase `cbor:"phase"`
	// Existing lists, for RestoreStopping, the volumes that exist on the node and have to be snapshotted.
	Existing []string `cbor:"existing,omitempty"`
	Error    string   `cbor:"error,omitempty"`
	// Replays has the result of each of Restore.Replays, if the phase has staged the data.
	Replays []Replay `cbor:"replays,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (RestoreReport) Kind() Kind { return "snapshot.restore_report" }

func init() {
	registerAt(Level8, true, applyRestoreStart, func(b RestoreStart) string { return b.Project })
	registerAt(Level8, true, applyVolumeImport, func(b VolumeImport) string { return b.Project })
	registerAt(Level8, true, applyVolumeExport, func(b VolumeExport) string { return b.Project })
	registerAt(Level8, true, applyRestoreCancel, func(b RestoreCancel) string { return b.Project })
	registerAt(Level8, false, applyRestoreReport, func(b RestoreReport) string { return b.Project })
}

func (b RestoreStart) changes(*State) []string {
	r := Restore{Snapshot: b.Snapshot, Source: clip(b.Source)}
	return []string{fmt.Sprintf("%s from %s", cmp.Or(clip(b.Volume), "all volumes"), r.Origin())}
}

func (b VolumeImport) changes(*State) []string { return []string{clip(b.Volume)} }

func (b VolumeExport) changes(*State) []string {
	return []string{fmt.Sprintf("%s from snapshot %d", clip(b.Volume), b.Snapshot)}
}

// readableSnapshot returns a snapshot that may be readable and contains the volume, unless that is "".
func (s *State) readableSnapshot(project string, number uint64, volume string) (*VolumeSnapshot, error) {
	v, err := s.FindSnapshot(project, number)
	switch {
	case err != nil:
		return nil, err
	case !v.MayBeReadable():
		return nil, errs.New(errs.Conflict, "cannot restore snapshot %d: no complete copy of it exists", v.Number).WithHint("choose another snapshot: kontiki volume snapshots %s", project)
	case v.Hook != nil && slices.Contains(v.Omitted, volume):
		return nil, invalid("volume", "snapshot %d does not contain volume %q, because a hook replaced it with a dump", v.Number, volume).
			WithHint("import the dump from volume %s into the application, or choose a snapshot without a hook", v.Hook.Volume)
	case volume != "" && !slices.Contains(v.Volumes, volume):
		return nil, invalid("volume", "snapshot %d does not contain volume %q", v.Number, clip(volume)).WithHint("specify one of: %s", strings.Join(v.Volumes, ", "))
	}
	return v, nil
}

func applyVolumeExport(t *tx, _ Command, b VolumeExport) (any, error) {
	_, err := t.state().readableSnapshot(b.Project, b.Snapshot, b.Volume)
	return nil, cmp.Or(CheckVolumeName(b.Volume), err)
}

func applyRestoreStart(t *tx, _ Command, b RestoreStart) (any, error) {
	v, err := t.state().readableSnapshot(cmp.Or(b.Source, b.Project), b.Snapshot, b.Volume)
	if err != nil {
		return nil, err
	}
	r := Restore{ID: b.ID, Snapshot: v.Number, Root: v.Root, Volumes: v.Volumes, Preview: b.Preview, From: v.Node}
	if v.Project != b.Project {
		r.Source = v.Project
		if err := t.state().CheckCloneTarget(b.Project); err != nil && t.state().hasDatabase(v, b.Volume) {
			return nil, err
		}
	}
	if b.Volume != "" {
		r.Volumes = []string{b.Volume}
	}
	for _, name := range r.Volumes {
		if err := t.state().checkRestorable(b.Project, name, v.WrittenBy[name], "restore with --into <other-project>"); err != nil && b.Preview == 0 { // a preview's data is disposable
			return nil, err
		}
	}
	return nil, t.startRestore(b.Project, r, v, b.To)
}

// hasDatabase reports whether a snapshot has the data of a database. One of a stopped database has no base.
// volume is the one to restore, or "" for all.
func (s *State) hasDatabase(v *VolumeSnapshot, volume string) bool {
	p := s.Project(v.Project)
	written := func(name string) bool { return v.WrittenBy[name].Engine != "" && (volume == "" || volume == name) } // it may have been removed
	return v.Recovered != nil || len(v.Bases) > 0 || slices.ContainsFunc(v.Volumes, written) || p != nil && s.Has(feature.Databases) && slices.ContainsFunc(s.ActiveWorkloads(p), func(w *Deployment) bool {
		return w.RunsDatabase() && slices.ContainsFunc(w.Spec.Container.Volumes, func(x Volume) bool {
			return slices.Contains(v.Volumes, x.Name) && (volume == "" || volume == x.Name)
		})
	})
}

func applyVolumeImport(t *tx, _ Command, b VolumeImport) (any, error) {
	if !ValidDigest(b.Root) || t.state().Node(b.Node) == nil {
		return nil, errs.New(errs.BadCommand, "invalid volume import: the digest is malformed or the node is unknown")
	}
	if err := b.checkData(t.state()); err != nil {
		return nil, err
	}
	r, v := b.restore()
	return nil, t.startRestore(b.Project, r, v, b.To)
}

func (b VolumeImport) checkData(s *State) error {
	if err := cmp.Or(CheckVolumeName(b.Volume), b.WrittenBy.check()); err != nil || s.Project(b.Project) == nil {
		return err
	}
	return s.checkRestorable(b.Project, b.Volume, b.WrittenBy, "pipe `kontiki volume export --backup` to `kontiki volume import <other-project>`")
}

func (b VolumeImport) restore() (Restore, *VolumeSnapshot) {
	r := Restore{ID: b.ID, Root: b.Root, Volumes: []string{b.Volume}, From: b.Node, WrittenBy: b.WrittenBy}
	return r, &VolumeSnapshot{Project: b.Project, Volumes: r.Volumes, Copies: []string{b.Node}}
}

// Check returns the error with which the import would be refused now. It ignores Root, so that it can precede the upload.
func (b VolumeImport) Check(s *State) error {
	if err := b.checkData(s); err != nil {
		return err
	}
	r, v := b.restore()
	return s.planRestore(b.Project, &r, v, b.To)
}

func (t *tx) startRestore(project string, r Restore, v *VolumeSnapshot, to string) error {
	if err := t.state().planRestore(project, &r, v, to); err != nil {
		return err
	}
	if err := t.state().CheckRemovedLeases(t.state().Project(project), r.Volumes, t.now); err != nil && r.Preview == 0 {
		return err
	}
	r.Phase, r.CreatedAt = RestoreVerifying, t.now
	t.preemptRecovery(project)
	t.putRestore(project, r)
	return nil
}

// planRestore checks that a restore of v can start, and completes r.
func (s *State) planRestore(project string, r *Restore, v *VolumeSnapshot, to string) error {
	p := s.Project(project)
	switch {
	case p == nil:
		return notFound("project", project)
	case p.Failover.Active():
		return p.checkNoFailover()
	case s.backupBlocks(p):
		return errs.New(errs.Conflict, "the volumes of project %q are being restored from a backup", p.Name).WithHint("follow the progress with: kontiki volume list %s", p.Name)
	case r.Preview != 0 && to != "":
		return invalid("to", "a preview's volumes cannot be restored to another node")
	}
	err := cmp.Or(checkNewID(s, r.ID), s.checkNoDeployment(p))
	if err == nil && r.Preview != 0 {
		err = s.placePreviewRestore(p, r)
	} else if err == nil {
		err = s.placeRestore(p, r, v, to)
	}
	if err != nil {
		return err
	}
	if old := p.Restore; s.RestoreBlocks(p) && !p.retriesRecovery() { // a restore that keeps failing can be replaced by one that overwrites the same volumes
		if old.Error == "" || old.Node != r.Node || old.Owner != r.Owner || slices.ContainsFunc(old.Targets(), func(n string) bool { return !slices.Contains(r.Targets(), n) }) {
			return p.checkNoRestore()
		}
		// Reject additional volumes. The snapshot taken before the first restore does not include them, so their data
		// would be lost.
		if len(r.Volumes) != len(old.Volumes) {
			return invalid("volume", "an earlier restore of %s has not finished", strings.Join(old.Volumes, ", ")).WithHint("first finish the earlier restore by running it again for the same volumes")
		}
		r.Incomplete, r.Previous, r.Substitute, r.SetAside, r.Services = old.Incomplete, old.Previous, old.Substitute, old.SetAside, old.Services
	} else if live := s.ActiveOf(p); !s.Has(feature.Recovery) && old != nil && old.Error == nodeRemoved && !old.Started && live != nil && r.Preview == 0 {
		for _, name := range old.Services { // they are still stopped, unless a deployment has removed them
			if slices.Contains(live.serviceNames(), name) {
				r.Services = with(r.Services, name)
			}
		}
	} else if s.Has(feature.Recovery) && r.Preview == 0 { // undoing a restore brings back the services that it left stopped
		for _, w := range s.StoppedByRestore(p) {
			if slices.Contains(s.RestoreWorkloads(p, r), w) {
				r.Services = with(r.Services, w.Service)
			}
		}
	}
	return nil
}

func applyRestoreCancel(t *tx, cmd Command, b RestoreCancel) (any, error) {
	p := t.state().Project(b.Project)
	switch {
	case p == nil:
		return nil, notFound("project", b.Project)
	case !p.Restore.Active():
		return nil, errs.New(errs.Conflict, "project %q has no restore in progress", p.Name).WithHint("to see the last restore, run: kontiki volume snapshots %s", p.Name)
	case p.Restore.Moving():
		return nil, p.movingError()
	case p.Restore.Preview != 0 && t.has(feature.Recovery): // a preview's data is disposable
	case !p.Restore.Cancelable():
		return nil, errs.New(errs.Conflict, "the restore cannot be canceled, because it is already replacing the data").
			WithHint("wait for the restore to finish. To undo it, restore the snapshot of the previous data; see: kontiki volume snapshots %s", p.Name)
	}
	t.cancelRestore(cmd, p)
	return nil, nil
}

func (t *tx) cancelRestore(cmd Command, p *Project) { t.abortRestore(cmd, p, RestoreCanceled, "") }

// abortRestore ends a restore that has not changed the current data, and starts the services again.
func (t *tx) abortRestore(cmd Command, p *Project, phase RestorePhase, failure string) {
	r := *p.Restore
	if v := t.state().VolumeSnapshot(p.Name, r.Previous); v != nil && v.Status == SnapshotPending {
		erase(t, tableVolumeSnapshots, v)
		r.Previous = 0
	}
	if r.Incomplete && r.Preview == 0 {
		t.discardCopies(p.Name, r.Volumes, r.Node, "copy from a canceled restore")
	}
	r.Phase, r.Error, r.Incomplete = phase, failure, false
	t.endRestore(cmd, p.Name, r)
}

func applyRestoreReport(t *tx, cmd Command, b RestoreReport) (any, error) {
	s := t.state()
	p := s.Project(b.Project)
	if p == nil || !p.Restore.Active() || p.Restore.Moving() || p.Restore.ID != b.ID || p.Restore.Phase != b.Phase {
		return nil, errs.New(errs.StaleReport, "outdated report: the volume restore of project %q is no longer in phase %q", clip(b.Project), clip(string(b.Phase)))
	}
	r := *p.Restore
	if len(b.Error) > MaxSnapshotError || !Printable(b.Error) || len(b.Existing) > len(r.Volumes) || !validReplays(r.Replays, b.Replays) ||
		slices.ContainsFunc(b.Existing, func(n string) bool { return !slices.Contains(r.Volumes, n) }) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a volume restore")
	}
	if t.has(feature.Recovery) && !s.staying(r.Node) { // the restored data would leave the cluster with it
		t.failRestoreOnRemovedNode(p)
		return nil, nil
	}
	r.Error = b.Error
	if len(b.Replays) > 0 {
		r.Replays = b.Replays
	}
	switch {
	case r.Error != "" && r.Incomplete:
	case r.Error != "":
		r.Phase = RestoreFailed
	case r.Preview != 0 && r.Phase != RestoreWriting && len(s.RestoreWorkloads(p, &r)) == 0:
		r.Phase, r.Error, r.Incomplete = RestoreFailed, "the preview was removed", false
	case r.Recovery && !r.Incomplete && !p.stillMissing(&r):
		r.Phase = RestoreCanceled
	case r.Recovery && r.Phase == RestoreVerifying:
		r.Phase = RestoreStopping
	case r.Phase == RestoreVerifying:
		r.Phase = RestoreStopping
		if err := t.stopForRestore(cmd, p, &r); err != nil {
			return nil, err
		}
	case r.Phase == RestoreStopping && len(b.Existing) > 0 && !r.Incomplete && r.Preview == 0:
		v := VolumeSnapshot{Project: p.Name, Node: r.Worker(), Volumes: b.Existing, Trigger: SnapshotRestore, MaxPause: MaxSnapshotPause}
		for _, name := range b.Existing { // what is in the place of a missing volume is not its data, even if the restore never completes
			if r.Recovery || t.has(feature.Recovery) && p.substitutes(name, v.Node) {
				v.Discarded = with(v.Discarded, name)
			}
		}
		if r.Substitute = len(v.Discarded) == len(b.Existing); !r.Substitute && t.has(feature.Recovery) {
			v.ReplacedBy = r.Origin()
		}
		r.Phase, r.Previous = RestoreSnapshotting, t.addSnapshot(v)
	case r.Phase == RestoreSnapshotting && s.VolumeSnapshot(p.Name, r.Previous).Status != SnapshotComplete && !t.has(feature.Recovery):
		r.Phase, r.Error = RestoreFailed, "cannot snapshot the current data: "+s.VolumeSnapshot(p.Name, r.Previous).Error
	case r.Phase != RestoreWriting:
		if r.Preview == 0 {
			t.dissolveGroups(p.Name, r.Volumes...)
		}
		if v := s.VolumeSnapshot(p.Name, r.Previous); r.Phase == RestoreSnapshotting && v.Status != SnapshotComplete {
			t.setAsideForRestore(p.Name, &r, v)
		}
		if r.Owner != "" {
			t.claimVolumes(p.Name, r.Volumes, r.Node)
		}
		r.Phase, r.Incomplete = RestoreWriting, true
	default:
		r.Phase, r.Incomplete = RestoreComplete, false
		t.holdLastSnapshots(p, r)
		t.recordRestore(p.Name, r)
		t.restoreWriters(p.Name, r)
		t.restoreLineage(p, r)
	}
	if t.putRestore(p.Name, r); !r.Active() {
		t.endRestore(cmd, p.Name, r)
	} else if r.Recovery {
		t.recordRecovery(p.Name, r)
	}
	return nil, nil
}

// substitutes reports whether a node's volume of this name can only be a substitute for a missing one, such as a new standby's.
func (p *Project) substitutes(name, node string) bool {
	if i := p.volume(name, node); i >= 0 {
		return p.Volumes[i].Missing != ""
	}
	return slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Name == name && r.Missing != "" })
}

// stopForRestore stops the services that mount the volumes, and adds them to r.Services. The containers of a preview are
// removed by their node instead, because a preview cannot be stopped.
func (t *tx) stopForRestore(cmd Command, p *Project, r *Restore) error {
	for _, w := range t.state().RestoreWorkloads(p, r) {
		// A service that waits for a recovery is not stopped. Starting it again would take a deployment, which would block
		// the recovery of the services that it depends on.
		if r.Preview == 0 && t.state().mustStop(w) && (len(w.Instances) > 0 || !p.isRecovery(r) && !t.awaitsOtherVolume(p, w, r)) {
			r.Services = with(r.Services, w.Service)
		}
	}
	if len(r.Services) == 0 {
		return nil
	}
	_, err := applyProjectStop(t, cmd, ProjectStop{Project: p.Name, Services: r.Services})
	return err
}

// awaitsOtherVolume reports whether w will still be waiting for the recovery of a volume after the restore r.
func (t *tx) awaitsOtherVolume(p *Project, w *Deployment, r *Restore) bool {
	return t.has(feature.Recovery) && slices.ContainsFunc(p.Volumes, func(x VolumeRecord) bool {
		return w.mounts(x.Name) && !slices.Contains(r.Volumes, x.Name) && p.AwaitsRecovery(x)
	})
}

// endRestore stores a restore that has ended, and starts the services that it has stopped.
func (t *tx) endRestore(cmd Command, project string, r Restore) {
	t.putRestore(project, r)
	if r.Phase == RestoreComplete && r.Move == nil && r.Preview == 0 {
		t.noteRestored(project, r)
		t.noteBackupRestores(project, r.Volumes)
	}
	if r.Preview != 0 {
		var records []VolumeRecord
		for _, name := range r.Targets() {
			records = append(records, VolumeRecord{Name: name, Node: r.Node})
		}
		t.retryPlacement(project, records, "the preview's volume restore is no longer running")
	}
	if r.Recovery {
		t.recordRecovery(project, r)
	}
	if len(r.Services) == 0 {
		return
	}
	_, err := t.operate(cmd, OperationStart, ProjectConfigure{ID: r.ID, Project: project, Services: NamedServices(r.Services)})
	if r.Started = t.state().Deployment(r.ID) != nil; err != nil {
		r.Error = strings.TrimPrefix(r.Error+"; the services were not started again: "+errs.From(err).Message, "; ")
	}
	t.putRestore(project, r)
}

// recordRestore records that the restored volumes are on the restore's node and are no longer missing.
func (t *tx) recordRestore(project string, r Restore) {
	if r.Preview != 0 {
		return
	}
	if r.Owner != "" {
		a := reassignment{Project: project, Volumes: r.Volumes, From: r.Owner, To: r.Node, Reason: "restored on node " + r.Node}
		if r.Source == "" {
			a.Snapshot = r.Snapshot
		}
		t.reassignVolumes(a)
		if t.has(feature.Recovery) {
			t.editVolumes(project, func(p *Project) {
				for _, name := range r.Volumes {
					p.record(name, r.Node).IncompleteReplay = t.incompleteReplay(project, r, name)
				}
			})
		}
		return
	}
	t.editVolumes(project, func(p *Project) {
		for _, name := range r.Volumes {
			i := p.volume(name, r.Node)
			if from := p.volume(name, r.From); i < 0 && from >= 0 && p.Volumes[from].Missing != "" {
				i = from
			}
			if i < 0 {
				i = slices.IndexFunc(p.Volumes, func(x VolumeRecord) bool { return x.Name == name && x.Missing != "" })
			}
			var old VolumeRecord
			if i >= 0 {
				old = p.Volumes[i]
				p.Volumes = slices.Delete(p.Volumes, i, i+1)
			}
			*p.record(name, r.Node) = VolumeRecord{Name: name, Node: r.Node, Path: old.Path, Epoch: old.Epoch, Added: old.Added, Shared: old.Shared, SharedBy: old.SharedBy,
				IncompleteReplay: t.incompleteReplay(project, r, name)}
		}
	})
}
