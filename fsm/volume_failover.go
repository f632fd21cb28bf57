package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// FailoverPlan describes how a project's services with volumes would fail over from a node.
type FailoverPlan struct {
	Project  string   `json:"project"`
	From     string   `json:"from"`
	To       string   `json:"to,omitempty"`
	Volumes  []string `json:"volumes"`
	Services []string `json:"services,omitempty"` // the running services that mount the volumes; "" for a single container
	// Stopped is set if another service that mounts them is stopped, for example by a restore that the node's loss has interrupted.
	Stopped bool `json:"stopped,omitempty"`
	// Remaining lists the node's other volumes in use, which need another failover because the snapshot does not have them.
	Remaining []string `json:"remaining,omitempty"`
	// Unmanaged lists the paths at which those services also keep data in a host path or driver volume, which is not copied.
	Unmanaged []string `json:"unmanaged,omitempty"`
	// Unprotected lists the replicated databases that are left behind, because the node has their only copy.
	Unprotected []string `json:"unprotected,omitempty"`
	// Snapshot is the newest snapshot in the current lineage of all the volumes that has a copy on another ready node or in S3.
	Snapshot *VolumeSnapshot `json:"snapshot,omitempty"`
	// Replays lists the databases that are rolled forward from Snapshot. It is empty if a user has selected an older snapshot.
	Replays []Replay `json:"replays,omitempty"`
	// NotReplayed lists the volumes with a database that is not rolled forward, and whose WAL archive may have later commits than Snapshot.
	// For those that are also in Replays, the node only reports whether it has any.
	NotReplayed []string `json:"not_replayed,omitempty"`
	// Skipped, Migration and BeforeShrink are as in SnapshotChoice.
	Skipped      []SkippedSnapshot `json:"skipped,omitempty"`
	Migration    uint64            `json:"migration,omitempty"`
	BeforeShrink uint64            `json:"before_shrink,omitempty"`
	// OtherImage says why a database's live image cannot open the data in Snapshot, and which image can.
	OtherImage string `json:"other_image,omitempty"`
	// OtherLibrary is set if that is because PostgreSQL's C library differs. The database then stays stopped, unless it is rolled forward.
	OtherLibrary bool `json:"other_library,omitempty"`
	// OtherArchitecture is the State.ArchitectureWarning for To.
	OtherArchitecture string `json:"other_architecture,omitempty"`
	MaxLoss           Millis `json:"max_loss,omitempty"` // 0 unless the project fails over automatically
	Lease             Millis `json:"lease,omitempty"`    // duration of the lease that From holds; 0 if it holds none
	// LeaseExpiry is when that lease expires, unless it is renewed.
	LeaseExpiry Time `json:"lease_expiry,omitzero"`
	// Digest identifies the volumes and the snapshot; see FailoverStart.PlanDigest. It is omitted if the snapshot was named, and
	// until the cluster's upgrade is finished.
	Digest string `json:"digest,omitempty"`
	// Refused is why the project cannot fail over, even manually.
	Refused *errs.Error `json:"refused,omitempty"`

	misdated bool // whether Snapshot is dated after the last renewal, although it was created before
	expired  bool // the lease has run out, whatever the clocks say
	// unleased is the number of a deployment whose container may write to the volumes on From after the lease has expired, or 0.
	unleased uint64
}

// PlanFailovers returns what would happen to each project that has volumes in use on a node, if that node were lost.
func (s *State) PlanFailovers(node string) (plans []FailoverPlan) {
	for p := range s.Projects("") {
		if plan := s.PlanFailover(p, node, "", 0); len(plan.Volumes)+len(plan.Unprotected) > 0 {
			plans = append(plans, plan)
		}
	}
	return plans
}

// PlanFailover is like PlanFailovers for one project. It uses the given target and snapshot, unless they are zero.
func (s *State) PlanFailover(p *Project, from, to string, snapshot uint64) FailoverPlan {
	lease := s.Lease(from)
	f := FailoverPlan{Project: p.Name, From: from, Volumes: s.failoverVolumes(p, from), MaxLoss: s.FailoverPolicy(p).MaxLoss,
		Lease: lease.Projects[p.Name], LeaseExpiry: lease.Expiry(p.Name)}
	f.expired = s.Has(feature.Uptime) && s.UptimeSince(lease.Uptime) >= f.Lease+LeaseMargin
	for g := range s.DatabaseGroupsOf(p.Name) {
		if g.PrimaryNode() == from && s.Node(from) != nil && !s.hasStandby(g) {
			f.Unprotected = append(f.Unprotected, g.Service)
		}
	}
	if len(f.Volumes) == 0 {
		f.Refused = errs.New(errs.Conflict, "project %q has no volumes in use on node %q", p.Name, clip(from)).WithHint("list its volumes: kontiki volume list %s", p.Name)
		if len(f.Unprotected) > 0 {
			f.Refused = errs.New(errs.Conflict, "the replicated database %s cannot fail over, because no standby has its data yet", join(f.Unprotected)).WithHint("%s", LastCopyHint(p.Name, from))
		}
		return f
	}
	if part := s.failoverPart(p, f, snapshot); part != nil {
		f.Volumes, f.Remaining = part, slices.DeleteFunc(f.Volumes, func(name string) bool { return slices.Contains(part, name) })
	}
	for _, w := range s.volumeUsers(p, f.Volumes) {
		if f.Stopped = f.Stopped || w.Stopped && !w.OneShot; !w.Stopped && !w.OneShot {
			f.Services = with(f.Services, w.Service)
			if s.Has(feature.ReplacedData) {
				f.Unmanaged = append(f.Unmanaged, w.UnmanagedPaths()...)
			}
		}
	}
	f.unleased = s.unleasedWriter(p, from, f.Volumes)
	choice, err := s.failoverSnapshot(f, snapshot)
	f.Snapshot, f.Skipped, f.Migration, f.BeforeShrink = choice.Snapshot, choice.Skipped, choice.Migration, choice.BeforeShrink
	if f.Refused = err; err != nil {
		return f
	}
	if replays := s.PlanAllReplays(f.Snapshot, f.Volumes); len(replays) > 0 && f.Snapshot == s.chooseForFailover(f, f.Volumes, 0).Snapshot {
		f.Replays = replays
	}
	for _, name := range f.Volumes {
		replayed := slices.Contains(f.Replays, Replay{Volume: name}) && (f.Snapshot.HasBase(name) || s.OnlyDatabase(f.Snapshot, f.Volumes))
		if !replayed && (f.Snapshot.HasBase(name) || s.LatestBase(p.Name, name, from) != nil) {
			f.NotReplayed = append(f.NotReplayed, name)
		}
		if db, _ := s.checkWriter(p.Name, name, f.Snapshot.WrittenBy[name]); db != nil {
			f.OtherImage = fmt.Sprintf("the database in snapshot %d was written by %s, and %s cannot safely open it", f.Snapshot.Number,
				cmp.Or(f.Snapshot.WrittenBy[name].Image, "another image"), cmp.Or(db.Source.Image, &Image{Reference: "the current image"}).Reference)
			f.OtherLibrary = f.OtherLibrary || s.resorts(p.Name, name, f.Snapshot.WrittenBy[name]) != nil
		}
	}
	if snapshot == 0 && s.Has(feature.PlanDigests) {
		sum := sha256.Sum256(fmt.Appendln(nil, f.Snapshot.Ref(), f.Volumes))
		f.Digest = hex.EncodeToString(sum[:16])
	}
	f.misdated = s.Has(feature.Uptime) && f.Snapshot.CreateIndex < lease.RenewIndex && f.Snapshot.Instant().Ahead(lease.RenewedAt)
	if f.To, f.Refused = s.failoverTarget(p, f, to); f.Refused == nil {
		f.Refused = s.checkFailoverConflicts(p, from)
	}
	if s.Has(feature.Databases) {
		f.OtherArchitecture = s.ArchitectureWarning(p, f.Volumes, from, f.To)
	}
	return f
}

// unleasedWriter returns the number of a deployment that is not live, but may have started a member of a replicated database on the
// volumes of a node. The node's lease does not stop members. It returns 0 if there is none.
func (s *State) unleasedWriter(p *Project, node string, volumes []string) uint64 {
	isMember := func(w *Deployment) bool {
		return w != nil && w.Project == p.Name && w.Replicated() && slices.ContainsFunc(volumes, w.mounts)
	}
	for w := range s.DeploymentsIn(StatusRunning) {
		if isMember(w) && slices.Contains(w.Targets, node) {
			return w.Number
		}
	}
	for r := range s.PendingRepairs(node) {
		if w := s.Deployment(r.Deployment); r.Kind == RepairCleanup && isMember(w) && w.Status.InVain() {
			return w.Number
		}
	}
	return 0
}

// RolledForward returns the volumes whose databases the failover would roll forward.
func (f FailoverPlan) RolledForward() (names []string) {
	for _, r := range f.Replays {
		if !slices.Contains(f.NotReplayed, r.Volume) {
			names = append(names, r.Volume)
		}
	}
	return names
}

// Warnings describes what the failover would leave out, apart from the writes after its snapshot.
func (f FailoverPlan) Warnings() []string {
	warnings := SnapshotChoice{f.Snapshot, f.Skipped, f.Migration, f.BeforeShrink}.Warnings()
	for _, name := range f.NotReplayed {
		warnings = append(warnings, "the database in volume "+name+" is not rolled forward from this snapshot; kontiki db status shows whether later commits can be recovered")
	}
	if f.OtherLibrary {
		warnings = append(warnings, f.OtherImage+". If the database is rolled forward, run REINDEX in every database. Otherwise it stays stopped, and `kontiki start "+f.Project+"` prints the steps that keep its indexes valid")
	} else if f.OtherImage != "" {
		warnings = append(warnings, f.OtherImage+"; it may not start, or may need REINDEX. To return to the earlier image, restore that snapshot after the failover, and follow the steps that the restore prints")
	}
	if f.OtherArchitecture != "" {
		warnings = append(warnings, f.OtherArchitecture)
	}
	if len(f.Unprotected) > 0 {
		warnings = append(warnings, fmt.Sprintf("the replicated database %s stays down, because no standby has its data yet; %s", join(f.Unprotected), LastCopyHint(f.Project, f.From)))
	}
	if f.Stopped {
		warnings = append(warnings, "stopped services stay stopped; to start them, run: kontiki start "+f.Project)
	}
	if len(f.Remaining) > 0 {
		warnings = append(warnings, fmt.Sprintf("a separate failover is required for the other volumes on node %s: %s", f.From, strings.Join(f.Remaining, ", ")))
	}
	if len(f.Unmanaged) > 0 {
		warnings = append(warnings, fmt.Sprintf("the data at %s is in a host path or driver volume: the new node must already have it, and node %s must stay powered off until its containers are removed", join(f.Unmanaged), f.From))
	}
	return warnings
}

// CheckAutomatic returns why the project would not fail over automatically if its node last renewed the lease at the given
// time, or nil if it would.
func (f FailoverPlan) CheckAutomatic(lastRenewal Time) *errs.Error {
	var err *errs.Error
	switch {
	case f.Refused != nil:
		return f.Refused
	case f.MaxLoss == 0:
		err = errs.New(errs.Conflict, "automatic failover is not enabled")
	case f.Lease == 0:
		err = errs.New(errs.Conflict, "node %s does not hold the project's failover lease", f.From)
	case f.unleased != 0:
		err = errs.New(errs.Conflict, "deployment #%d was turning on replication, so its database may still accept writes on node %s", f.unleased, f.From)
	case len(f.Remaining) > 0:
		err = errs.New(errs.Conflict, "no other node has a current snapshot that includes all volumes on node %s", f.From)
	case len(f.Unmanaged) > 0:
		err = errs.New(errs.Conflict, "the data at %s is in a host path or driver volume, which is not part of a snapshot", join(f.Unmanaged))
	case len(f.Services) == 0:
		err = errs.New(errs.Conflict, "there is nothing to fail over: no running service uses the project's volumes")
	case f.misdated:
		err = errs.New(errs.Conflict, "the age of snapshot %d is unknown, because the clock of node %s was set back after it", f.Snapshot.Number, f.From)
	case f.Loss(lastRenewal) > f.MaxLoss:
		err = errs.New(errs.Conflict, "a failover to snapshot %d would lose up to %s of writes, which exceeds max_loss (%s)", f.Snapshot.Number, f.Loss(lastRenewal).Std().Round(time.Second), f.MaxLoss.Std())
	case f.Migration != 0:
		err = errs.New(errs.Conflict, "snapshot %d predates the migration of deployment #%d, so the live code would run on the old schema", f.Snapshot.Number, f.Migration)
	case f.OtherImage != "":
		err = errs.New(errs.Conflict, "%s", f.OtherImage)
	default:
		return nil
	}
	return err.WithHint("if the node is powered off, run: kontiki node failover %s %s", f.From, f.Project)
}

// Loss returns the time from the snapshot to the expiry of a lease that was last renewed at the given time. The plan must have a
// snapshot.
func (f FailoverPlan) Loss(lastRenewal Time) Millis {
	return Millis(lastRenewal-f.Snapshot.Instant()) + f.Lease
}

// Wait returns how long a manual failover must still wait, because the node's lease may be valid.
func (f FailoverPlan) Wait(now Time) Millis {
	if f.Lease == 0 || f.expired {
		return 0
	}
	return max(0, Millis(f.LeaseExpiry-now)+LeaseMargin)
}

// failoverVolumes returns the sorted volumes on a node that a failover reassigns. It omits those of services that have replicas,
// and thus their own data, on other nodes.
func (s *State) failoverVolumes(p *Project, node string) (names []string) {
	if !slices.ContainsFunc(p.Volumes, func(r VolumeRecord) bool { return r.Node == node }) {
		return nil
	}
	elsewhere := func(w *Deployment) bool {
		return s.GroupOf(w) != nil || !w.OneShot && slices.ContainsFunc(s.VolumeNodes(w), func(n string) bool { return n != node })
	}
	for _, r := range p.Volumes {
		if r.Node != node || slices.Contains(names, r.Name) {
			continue
		}
		group := s.VolumeGroup(p, node, []string{r.Name})
		if users := s.volumeUsers(p, group); len(users) > 0 && !slices.ContainsFunc(users, elsewhere) {
			names = append(names, group...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// chooseForFailover chooses among the snapshots that can be read without the plan's node. A bucket that is no longer configured
// is tried only for the snapshot that a user has named.
func (s *State) chooseForFailover(f FailoverPlan, volumes []string, number uint64) SnapshotChoice {
	return s.ChooseSnapshot(SnapshotQuery{Project: f.Project, Volumes: volumes, Node: f.From, Number: number, Available: func(v *VolumeSnapshot) bool {
		return s.WithS3Status(v).inS3() || v.S3 != "" && v.Number == number ||
			slices.ContainsFunc(v.Copies, func(n string) bool { return n != f.From && s.isReady(n) })
	}})
}

// failoverPart returns the volumes that must fail over without the others, or nil. That is the case if no snapshot has all of them,
// or if they have arrived from another node since the last one that does, such as by a move. It never splits a service's volumes.
func (s *State) failoverPart(p *Project, f FailoverPlan, number uint64) (part []string) {
	if !s.Has(feature.Lineage) || len(f.Volumes) == 1 || s.RestoreBlocksLive(p) { // a failover ends the restore, which may involve any volume
		return nil
	}
	all, newest := s.chooseForFailover(f, f.Volumes, number).Snapshot, uint64(0)
	for _, name := range f.Volumes {
		switch v := s.chooseForFailover(f, s.VolumeGroup(p, f.From, []string{name}), number).Snapshot; {
		case v == nil, all != nil && (v.Number == all.Number || v.CreatedOn() == f.From):
		case number == 0 && containsAny(v.Discarded, f.Volumes): // clients name the plan's snapshot, which would select that data too
		case v.Number > newest:
			newest, part = v.Number, []string{name}
		case v.Number == newest:
			part = append(part, name)
		}
	}
	return part
}

// failoverSnapshot returns the snapshot with the given number if the failover can use it, or the newest usable one for 0.
func (s *State) failoverSnapshot(f FailoverPlan, number uint64) (SnapshotChoice, *errs.Error) {
	c := s.chooseForFailover(f, f.Volumes, number)
	if !s.Has(feature.Lineage) {
		c.Migration = 0 // it would block automatic failovers that this level accepts
	}
	switch replaced := slices.IndexFunc(c.Skipped, func(x SkippedSnapshot) bool { return x.Reason == skippedDiscarded }); {
	case c.Snapshot != nil:
		return c, nil
	case number == 0 && replaced >= 0:
		return c, errs.New(errs.Conflict, "no other node has a snapshot of the current data on node %s; the data in snapshot %d was replaced or discarded", f.From, c.Skipped[replaced].Number).
			WithHint("start the node again, or return to the replaced data: kontiki node failover %s %s --snapshot %d", f.From, f.Project, c.Skipped[replaced].Number)
	case number != 0:
		return c, errs.New(errs.Conflict, "snapshot %d does not contain all volumes on node %s, or has no copy on another node", number, f.From).
			WithField("snapshot").WithHint("choose another snapshot from: kontiki volume snapshots %s", f.Project)
	}
	return c, errs.New(errs.Conflict, "no other node has a snapshot that includes all volumes on node %s", f.From).
		WithHint(s.restoreHint("start the node again, or remove it and see how to restore the volumes: kontiki volume list %s",
			"start the node again, or remove it and restore the volumes: kontiki volume restore %s"), f.Project)
}

// checkFailoverConflicts returns an error if another operation is writing the project's volumes. Operations on an unreachable node
// do not count, because they cannot finish.
func (s *State) checkFailoverConflicts(p *Project, from string) *errs.Error {
	switch {
	case p.Failover.Active() && s.isReady(p.Failover.To):
		return errs.From(p.checkNoFailover())
	case p.Restore.Active() && !p.Restore.Moving() && !p.Restore.Incomplete && p.Restore.Owner == from:
		return errs.New(errs.Conflict, "cannot fail over: the volumes of project %q are being restored on node %s, and the restore requires node %s", p.Name, p.Restore.Node, from).
			WithHint("cancel the restore first: kontiki volume restore %s --cancel", p.Name)
	case s.RestoreBlocksLive(p) && p.Restore.Node != from:
		return errs.From(p.checkNoRestore())
	case s.backupBlocks(p):
		return errs.New(errs.Conflict, "the volumes of project %q are being restored from a backup", p.Name).WithHint("follow the progress with: kontiki volume list %s", p.Name)
	}
	return nil
}

func (s *State) isReady(node string) bool {
	n := s.Node(node)
	return n != nil && n.State == NodeReady
}
