package fsm

import (
	"cmp"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// RecoveryStart starts the automatic restore of a missing volume from the backup data or snapshot that it is waiting for.
// The restore includes the volumes that the same services mount, if they are waiting for the same data.
type RecoveryStart struct {
	ID      string `cbor:"id"` // ULID, chosen by the proposer
	Project string `cbor:"project"`
	Volume  string `cbor:"volume"`
	Node    string `cbor:"node"`         // the node on which the volume is missing
	To      string `cbor:"to,omitempty"` // one of RecoveryPlan.Nodes; "" for the first
}

// Kind implements Body.
func (RecoveryStart) Kind() Kind { return "volume.recover" }

func (b RecoveryStart) changes(*State) []string { return []string{clip(b.Volume)} }

func init() {
	registerAt(Level9, true, applyRecoveryStart, func(b RecoveryStart) string { return b.Project })
}

func applyRecoveryStart(t *tx, _ Command, b RecoveryStart) (any, error) {
	s := t.state()
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	if err := cmp.Or(checkNewID(s, b.ID), s.checkRestoreBlocks(p), p.checkNoFailover()); err != nil {
		return nil, err
	}
	if p.Restore.Active() && !s.VolumeInUse(p.Name, b.Volume) {
		return nil, p.checkNoRestore()
	}
	i := p.volume(b.Volume, b.Node)
	if i < 0 || !p.AwaitsRecovery(p.Volumes[i]) {
		return nil, errs.New(errs.StaleReport, "volume %q of project %q is not waiting to be restored", clip(b.Volume), p.Name)
	}
	plan, err := s.PlanRecovery(p, p.Volumes[i])
	if err != nil {
		return nil, err
	}
	r := plan.Restore
	if err := s.CheckRemovedLeases(p, r.Volumes, t.now); err != nil {
		return nil, err
	}
	if r.Node = cmp.Or(b.To, plan.Nodes[0]); !slices.Contains(plan.Nodes, r.Node) {
		return nil, errs.New(errs.StaleReport, "volume %q of project %q cannot be restored on node %q", clip(b.Volume), p.Name, clip(b.To))
	}
	r.ID, r.Phase, r.CreatedAt = b.ID, RestoreVerifying, t.now
	t.preemptRecovery(p.Name)
	t.putRestore(p.Name, r)
	return nil, nil
}

// recoverySource identifies the data that a missing volume is waiting for. At most one field is set.
type recoverySource struct {
	backup   string // digest
	snapshot uint64
}

// recoverySource returns the source of a missing volume. Backup data takes precedence: it is queued only if it is newer
// than the snapshots, or if a user has chosen it.
func (p *Project) recoverySource(r VolumeRecord) recoverySource {
	for _, k := range p.Kept {
		if r.Missing != "" && !r.Adopt && k.waits() && k.From == r.Node && slices.Contains(k.Names, r.Name) {
			return recoverySource{backup: k.Digest}
		}
	}
	return recoverySource{snapshot: p.RecoverySnapshot(r)}
}

// AwaitsRecovery reports whether a volume is missing, and backup data or a snapshot is assigned to it.
func (p *Project) AwaitsRecovery(r VolumeRecord) bool { return p.recoverySource(r) != recoverySource{} }

// QueuedBackup returns the backup data with the given digest that is waiting to be restored.
func (p *Project) QueuedBackup(digest string) (KeptVolumes, error) {
	if i := slices.IndexFunc(p.Kept, func(k KeptVolumes) bool { return k.Digest == digest }); i >= 0 {
		return p.Kept[i], nil
	}
	return KeptVolumes{}, errs.New(errs.NotFound, "the backup data was discarded").WithHint("upload it again: kontiki volume restore %s <backup>", p.Name)
}

// PendingRecoveries returns the volumes whose automatic restore can start now, those of the live deployment first.
func (s *State) PendingRecoveries(p *Project) []VolumeRecord {
	if len(p.Kept)+len(p.Recoveries) == 0 || s.RestoreBlocks(p) || p.Failover.Active() || !s.Has(feature.Recovery) {
		return nil
	}
	var used, unused []VolumeRecord
	for _, r := range p.Volumes {
		if !p.AwaitsRecovery(r) {
			continue
		}
		if _, err := s.PlanRecovery(p, r); err != nil {
			continue
		}
		if s.VolumeInUse(p.Name, r.Name) {
			used = append(used, r)
		} else if !p.Restore.Active() {
			unused = append(unused, r)
		}
	}
	// Finish one replica before the next, so that a node never gets volumes of different replicas.
	slices.SortStableFunc(used, func(a, b VolumeRecord) int { return cmp.Compare(a.Node, b.Node) })
	return append(used, unused...)
}

// RecoveryProblem returns why the automatic restore of a volume has failed or cannot start, or "".
func (s *State) RecoveryProblem(p *Project, r VolumeRecord) string {
	if !s.Has(feature.Recovery) || !p.AwaitsRecovery(r) {
		return ""
	}
	if _, err := s.PlanRecovery(p, r); err != nil {
		return "the automatic restore cannot start: " + errs.From(err).Message
	}
	return r.RestoreError
}

// RecoverySteps returns what a user must do so that the automatic restore of a volume can start; see checkRecoverable. It is usually "".
func (s *State) RecoverySteps(p *Project, r VolumeRecord) string {
	if !s.Has(feature.Recovery) || !p.AwaitsRecovery(r) {
		return ""
	}
	if _, err := s.PlanRecovery(p, r); err != nil && errs.From(err).Field == "image" {
		return errs.From(err).Hint
	}
	return ""
}

// RecoveryPlan describes the automatic restore of a missing volume.
type RecoveryPlan struct {
	Restore Restore  // without its node
	Nodes   []string // the nodes that can restore it; never empty
	Holders []string // the nodes that have the data
}

// PlanRecovery returns the restore that recovers a volume that is waiting for one.
func (s *State) PlanRecovery(p *Project, missing VolumeRecord) (plan RecoveryPlan, err error) {
	source := p.recoverySource(missing)
	r := &plan.Restore
	*r = Restore{Recovery: true, From: missing.Node, Snapshot: source.snapshot, Backup: source.backup != "", Root: source.backup}
	if r.Backup {
		k, _ := p.QueuedBackup(source.backup) // recoverySource has found it
		plan.Holders = []string{k.Holder}
	} else {
		v, err := s.readableSnapshot(p.Name, source.snapshot, missing.Name)
		if err != nil {
			return plan, err
		}
		r.Root, plan.Holders = v.Root, v.Copies
	}
	group := s.mountedTogether(p, []string{missing.Name})
	for _, x := range p.Volumes {
		if x.Node == missing.Node && slices.Contains(group, x.Name) && p.recoverySource(x) == source {
			r.Volumes = append(r.Volumes, x.Name)
		}
	}
	if v := s.VolumeSnapshot(p.Name, r.Snapshot); v != nil {
		if err := s.checkRecoverable(v, r.Volumes); err != nil {
			return plan, err
		}
		r.Replays = s.PlanAllReplays(v, r.Volumes)
	}
	if s.Node(missing.Node) != nil {
		plan.Nodes = []string{missing.Node}
		return plan, s.checkReady(missing.Node)
	}
	plan.Nodes, err = s.recoveryNodes(p, r.Volumes, group)
	return plan, err
}

// recoveryNodes returns the possible nodes for volumes whose own node is no longer a member. group lists the volumes that must be on one
// node with them.
func (s *State) recoveryNodes(p *Project, volumes, group []string) ([]string, error) {
	free := func(node string) bool {
		return s.Node(node) != nil && !slices.ContainsFunc(volumes, func(name string) bool { return p.volume(name, node) >= 0 })
	}
	var required, candidates []string
	for _, r := range p.Volumes {
		if free(r.Node) && slices.Contains(group, r.Name) {
			required = append(required, r.Node)
		}
	}
	for n := range s.Nodes() {
		candidates = append(candidates, n.ID)
	}
	if len(required) > 0 {
		candidates = required
	}
	users := s.volumeUsers(p, volumes)
	candidates = slices.DeleteFunc(candidates, func(id string) bool {
		n := s.Node(id)
		return !free(id) || !n.TakesWork() || !n.HasDocker() ||
			slices.ContainsFunc(users, func(w *Deployment) bool { return !n.Runs(w) || w.Scheduling.Unmet(n) != "" })
	})
	switch {
	case len(candidates) > 0:
	case len(required) > 0:
		return nil, errs.New(errs.Conflict, "node %s has the service's other volumes, but cannot run the service", required[0])
	default:
		return nil, errs.New(errs.Conflict, "no suitable node for %s (requires a ready node with Docker that can run the service and has no other replica of it)", strings.Join(volumes, ", "))
	}
	return candidates, nil
}

// stillMissing reports whether the volumes of a recovery are missing, so that it overwrites nothing that has returned.
func (p *Project) stillMissing(r *Restore) bool {
	return !slices.ContainsFunc(r.Volumes, func(name string) bool {
		i := p.volume(name, r.From)
		return i < 0 || p.Volumes[i].Missing == ""
	})
}

// retriesRecovery reports whether the project's restore, which must be active, repeats a failed recovery and has changed nothing yet.
// Any other restore may replace it. The leader starts the recovery again later.
func (p *Project) retriesRecovery() bool {
	r := p.Restore
	return r.Recovery && r.Phase == RestoreVerifying && slices.ContainsFunc(p.Volumes, func(x VolumeRecord) bool {
		return x.RestoreError != "" && slices.Contains(r.Volumes, x.Name)
	})
}

// RestoreBlocks reports whether a restore in progress excludes the project's other operations. The recovery of volumes that
// no service needs does not; see preemptRecovery.
func (s *State) RestoreBlocks(p *Project) bool {
	r := p.Restore
	return r.Active() && (!r.Recovery || slices.ContainsFunc(r.Volumes, func(name string) bool { return s.VolumeInUse(p.Name, name) }))
}

// RestoreBlocksLive is like RestoreBlocks, for the operations that protect the live data. A restore into a preview does not involve it.
func (s *State) RestoreBlocksLive(p *Project) bool {
	return s.RestoreBlocks(p) && (p.Restore.Preview == 0 || !s.Has(feature.Recovery))
}

// RestoreBlocksNode is like RestoreBlocksLive for the scheduled snapshots of one node. The services on an uninvolved node keep writing,
// and a restore lasts as long as its node is down. A move blocks all nodes, because it claims the later snapshot numbers.
func (s *State) RestoreBlocksNode(p *Project, node string) bool {
	r := p.Restore
	return s.RestoreBlocksLive(p) && (!s.Has(feature.Recovery) || r.Move != nil || node == r.Node || node == r.Owner ||
		slices.ContainsFunc(s.SnapshotVolumes(p, node), func(name string) bool { return slices.Contains(r.Volumes, name) }))
}

func (s *State) checkRestoreBlocksLive(p *Project) error {
	if !s.RestoreBlocksLive(p) {
		return nil
	}
	return p.checkNoRestore()
}

func (s *State) checkRestoreBlocks(p *Project) error {
	if !s.RestoreBlocks(p) {
		return nil
	}
	return p.checkNoRestore()
}

// preemptRecovery cancels the recovery of unused volumes, which may be slow or on a node that is down, for another operation that
// writes volumes. That is safe in any phase, because the volumes stay missing. The leader starts the recovery again later.
func (t *tx) preemptRecovery(project string) {
	if p := t.state().Project(project); p.Restore.Active() && !t.state().RestoreBlocks(p) {
		t.cancelRestore(Command{}, p) // a recovery has no services to start, which is all that needs the command
	}
}

// recordRecovery starts the services of a recovery that is complete, or records its error in the volumes. The error is kept
// there because the recovery of another volume replaces Project.Restore.
func (t *tx) recordRecovery(project string, r Restore) {
	var problem string
	switch {
	case r.Phase == RestoreComplete:
		var records []VolumeRecord
		for _, name := range r.Volumes {
			records = append(records, VolumeRecord{Name: name, Node: r.Node})
		}
		t.retryPlacement(project, records, "a volume was restored from "+r.Origin())
		return
	case r.Phase == RestoreCanceled:
		problem = "the automatic restore from " + r.Origin() + " was cancelled"
	case r.Error != "":
		problem = "the automatic restore from " + r.Origin() + " failed: " + r.Error
	default:
		return
	}
	t.setRestoreError(project, r.Volumes, r.From, problem)
}

func (t *tx) setRestoreError(project string, volumes []string, node, problem string) {
	t.editVolumes(project, func(p *Project) {
		for _, name := range volumes {
			if i := p.volume(name, node); i >= 0 && p.Volumes[i].Missing != "" {
				p.Volumes[i].RestoreError = problem
			}
		}
	})
}

// queueBackup records as missing the volumes in the project's backup data that have no record, so that they are restored too.
// It drops the data that no missing volume needs.
func (t *tx) queueBackup(project string) {
	old := t.state().Project(project)
	if !t.has(feature.Recovery) || len(old.Kept) == 0 {
		return
	}
	p := *old
	p.Volumes = slices.Clone(old.Volumes)
	for _, k := range old.Kept {
		for _, name := range k.Names {
			if k.waits() && len(nodesOf(old.Volumes, name)) == 0 && !(Volume{Name: name}).OfPreview() {
				r := p.record(name, k.From)
				r.Missing, r.MissingAt = notRestored, t.now
			}
		}
	}
	p.dropRestoredBackup()
	put(t, tableProjects, &p, &p.Indexes)
}

// dropRestoredBackup removes the volumes that are not missing from the queued backup data.
func (p *Project) dropRestoredBackup() {
	p.dropBackupData(func(name, node string) bool {
		i := p.volume(name, node)
		return i < 0 || p.Volumes[i].Missing == ""
	})
}

// dropBackupData removes the matching volumes from the queued backup data, and then the data sets that have none left.
func (p *Project) dropBackupData(match func(name, node string) bool) {
	var left []KeptVolumes
	for _, k := range p.Kept {
		k.Names = slices.DeleteFunc(slices.Clone(k.Names), func(name string) bool { return match(name, k.From) })
		if k.waits() && len(k.Names) > 0 {
			left = append(left, k)
		}
	}
	p.Kept = left
}
