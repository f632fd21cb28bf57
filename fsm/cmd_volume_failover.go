package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// FailoverPhase is a phase of a failover.
type FailoverPhase string

// The phases of a failover.
const (
	FailoverStaging  FailoverPhase = "staging" // the new node writes the snapshot; the old one still owns the volumes
	FailoverComplete FailoverPhase = "complete"
	FailoverFailed   FailoverPhase = "failed"   // nothing was changed
	FailoverCanceled FailoverPhase = "canceled" // the old node returned in time, and nothing was changed
)

// Failover starts a project's services on another node, from a snapshot of their volumes.
type Failover struct {
	ID         string        `json:"id"`
	From       string        `json:"from"`
	To         string        `json:"to"`
	Volumes    []string      `json:"volumes"`
	Snapshot   uint64        `json:"snapshot"`
	SnapshotAt Time          `json:"snapshot_at"` // later writes are lost, unless they are replayed
	Automatic  bool          `json:"automatic,omitempty"`
	Phase      FailoverPhase `json:"phase"`
	Error      string        `json:"error,omitempty"`       // why it failed or was canceled
	RenewIndex uint64        `json:"renew_index,omitempty"` // Lease.RenewIndex of From when the failover started
	CreatedAt  Time          `json:"created_at"`
	FinishedAt Time          `json:"finished_at,omitzero"`
	// Returned is set, from Level9 on, once From has been ready again. It may have accepted writes since.
	Returned bool `json:"returned,omitempty"`
	// Details is set from Level9 on, if there is something to report.
	Details *FailoverDetails `json:"details,omitempty"`
	Replays []Replay         `json:"replays,omitempty" level:"9,optional"`
}

// FailoverDetails describes what a failover leaves out, apart from the writes after its snapshot.
type FailoverDetails struct {
	Warnings  []string `json:"warnings"`            // see FailoverPlan.Warnings
	Remaining []string `json:"remaining,omitempty"` // see FailoverPlan.Remaining
}

// Warnings returns the results of a complete failover's replays, followed by the warnings of its plan.
func (f *Failover) Warnings() (out []string) {
	for i := 0; i < len(f.Replays) && f.Phase == FailoverComplete; i++ {
		out = append(out, f.Replays[i].Result())
	}
	if f.Details != nil {
		out = append(out, f.Details.Warnings...)
	}
	return out
}

// Active reports whether the failover is in progress. f may be nil.
func (f *Failover) Active() bool { return f != nil && f.Phase == FailoverStaging }

func (f *Failover) uses(snapshot uint64) bool { return f.Active() && f.Snapshot == snapshot }

func (p *Project) checkNoFailover() error {
	if !p.Failover.Active() {
		return nil
	}
	return errs.New(errs.Conflict, "project %q is failing over to node %s", p.Name, p.Failover.To).WithHint("wait for the failover to finish; see: kontiki status %s", p.Name)
}

// FailoverStart starts a failover. For a manual one, an operator has confirmed that the node is off.
type FailoverStart struct {
	ID       string `cbor:"id"` // ULID, chosen by the proposer
	Project  string `cbor:"project"`
	From     string `cbor:"from"`
	To       string `cbor:"to,omitempty"`       // "" chooses a node
	Snapshot uint64 `cbor:"snapshot,omitempty"` // 0 for the newest usable one
	// PlanDigest, if set, must be the Digest of the default plan. The node may have returned and accepted writes while a user was deciding.
	PlanDigest string `cbor:"plan_digest,omitempty" level:"9"`
	// Expired is set by the leader for an automatic failover. It is the Lease.RenewIndex that it has seen unchanged for the
	// duration of the lease plus LeaseMargin.
	Expired uint64 `cbor:"expired,omitempty"`
}

// Kind implements Body.
func (FailoverStart) Kind() Kind { return "failover.start" }

// FailoverReport reports that the new node has written the volumes, or why it could not.
type FailoverReport struct {
	Project string `cbor:"project"`
	ID      string `cbor:"id"`
	Error   string `cbor:"error,omitempty"`
	// Replays has the result of each of Failover.Replays. It is a pointer, so that reports stay comparable.
	Replays *[]Replay `cbor:"replays,omitempty" level:"9,optional"`
}

// Kind implements Body.
func (FailoverReport) Kind() Kind { return "failover.report" }

func init() {
	registerAt(Level8, true, applyFailoverStart, func(b FailoverStart) string { return b.Project })
	registerAt(Level8, false, applyFailoverReport, func(b FailoverReport) string { return b.Project })
}

func (b FailoverStart) changes(*State) []string { return []string{"from node " + clip(b.From)} }

func applyFailoverStart(t *tx, _ Command, b FailoverStart) (any, error) {
	s := t.state()
	p := s.Project(b.Project)
	if p == nil {
		return nil, notFound("project", b.Project)
	}
	if err := checkNewID(s, b.ID); err != nil {
		return nil, err
	}
	plan, lease := s.PlanFailover(p, b.From, b.To, b.Snapshot), s.Lease(b.From)
	switch wait := plan.Wait(t.now); {
	case b.Expired != 0 && b.Expired != lease.RenewIndex:
		return nil, errs.New(errs.StaleReport, "cannot fail over from node %q: the node is active again and has renewed its failover lease", clip(b.From))
	case plan.Refused != nil:
		return nil, plan.Refused
	case b.PlanDigest != "" && b.PlanDigest != s.PlanFailover(p, b.From, b.To, 0).Digest:
		return nil, errs.New(errs.Conflict, "the failover plan of project %q has changed since it was shown", p.Name).
			WithField("plan_digest").WithHint("start the failover again to see the new plan")
	case b.Expired != 0:
		if err := plan.CheckAutomatic(lease.RenewedAt); err != nil {
			return nil, err
		}
	case s.CheckUnreachable(b.From) != nil:
		return nil, s.CheckUnreachable(b.From)
	case wait > 0:
		return nil, errs.New(errs.Conflict, "cannot fail over yet: the failover lease of node %s may not have expired", b.From).WithHint("try again in %s", wait.Std().Truncate(time.Second)+time.Second)
	}
	if p.Failover.Active() { // its node is unreachable
		t.discardFailover(p.Name, *p.Failover)
	}
	t.preemptRecovery(p.Name)
	t.claimVolumes(p.Name, plan.Volumes, plan.To)
	f := Failover{ID: b.ID, From: b.From, To: plan.To, Volumes: plan.Volumes, Snapshot: plan.Snapshot.Number, SnapshotAt: plan.Snapshot.Instant(),
		Automatic: b.Expired != 0, Phase: FailoverStaging, RenewIndex: lease.RenewIndex, CreatedAt: t.now, Replays: plan.Replays}
	if warnings := plan.Warnings(); len(warnings) > 0 && t.has(feature.OutageNotices) {
		f.Details = &FailoverDetails{warnings, plan.Remaining}
	}
	t.putFailover(p.Name, f)
	t.failMigratingDeployments(p.Name, f.From)
	return nil, nil
}

// failMigratingDeployments fails the deployments in progress that have begun their migrations. The failover's plan knows only the
// migrations of live deployments, so they would go live on the old schema without a warning.
func (t *tx) failMigratingDeployments(project, from string) {
	migrates := func(w *Deployment) bool { return w.Tasks != TaskProgress{} }
	for _, d := range collect(t.state().DeploymentsOf(project, 0)) {
		if t.has(feature.Lineage) && d.Status == StatusRunning && !d.Preview && slices.ContainsFunc(t.state().WithWorkloads(d), migrates) {
			c := d.clone()
			t.giveUp(c, from, errs.New(errs.Conflict, "the failover from node %s may undo this deployment's migration", from).WithHint("deploy again when the failover has finished"))
			t.store(c)
		}
	}
}

// CheckUnreachable returns an error unless the node is away, lost or removed, as a manual failover requires.
func (s *State) CheckUnreachable(node string) error {
	if n := s.Node(node); n == nil || n.State.Unreachable() {
		return nil
	}
	return errs.New(errs.Conflict, "node %s is still reachable, and a failover would lose recent writes", node).
		WithHint("move its volumes without data loss: kontiki node drain %s --move-volumes", node)
}

// CheckFailover returns why the project's failover in progress must be canceled, or "" if it may complete.
func (s *State) CheckFailover(p *Project) string {
	f := p.Failover
	lease := s.Lease(f.From)
	_, held := lease.Projects[p.Name]
	planned := f.Volumes
	if f.Details != nil {
		planned = slices.Sorted(slices.Values(slices.Concat(planned, f.Details.Remaining)))
	}
	switch {
	case s.Node(f.From) != nil && lease.RenewIndex != f.RenewIndex && (held || f.Automatic), !f.Automatic && (f.Returned || s.CheckUnreachable(f.From) != nil):
		return "node " + f.From + " has returned"
	case !slices.Equal(s.failoverVolumes(p, f.From), planned):
		return "the project's volumes have changed"
	}
	return ""
}

func applyFailoverReport(t *tx, _ Command, b FailoverReport) (any, error) {
	if len(b.Error) > MaxSnapshotError || !Printable(b.Error) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a failover")
	}
	s := t.state()
	p := s.Project(b.Project)
	if p == nil || !p.Failover.Active() || p.Failover.ID != b.ID {
		return nil, errs.New(errs.StaleReport, "the failover of project %q is not in progress", clip(b.Project))
	}
	f := *p.Failover
	replays := *cmp.Or(b.Replays, new([]Replay))
	if !validReplays(f.Replays, replays) {
		return nil, errs.New(errs.BadCommand, "invalid status report for a failover")
	}
	f.FinishedAt, f.Replays = t.now, replays
	switch canceled := s.CheckFailover(p); {
	case canceled != "":
		f.Phase, f.Error = FailoverCanceled, canceled
	case b.Error != "":
		f.Phase, f.Error = FailoverFailed, b.Error
	case !s.staying(f.To):
		f.Phase, f.Error = FailoverFailed, nodeRemoved
	default:
		f.Phase = FailoverComplete
		t.revokeLease(f.From, p.Name)
		t.stopResorting(p.Name, f)
		t.reassignVolumes(reassignment{Project: p.Name, Volumes: f.Volumes, From: f.From, To: f.To, Snapshot: f.Snapshot, Reason: "failed over from node " + f.From + " to node " + f.To})
		t.forkLineage(p.Name, f.Volumes, f.To, f.Snapshot, f.Replays...)
		t.alertFailover(p.Name, &f)
	}
	t.putFailover(p.Name, f)
	switch {
	case f.Phase != FailoverComplete:
		t.discardFailover(p.Name, f)
	case p.Restore.Active() && p.Restore.Node == f.From:
		r := *p.Restore
		r.Phase, r.Error, r.Incomplete = RestoreFailed, "the volumes failed over to node "+f.To, false
		t.putRestore(p.Name, r)
		t.resumeServices(p.Name, f.From, r.Error)
	}
	return nil, nil
}

// AlertFailedOver is the kind of the alert for a failover that has completed.
const AlertFailedOver = "failed_over"

const failoverTime = "2006-01-02 15:04:05 UTC"

// Summary describes a complete failover of a project and the data that it lost, and says how to recover that data.
func (f *Failover) Summary(project string) (message, hint string) {
	message = fmt.Sprintf("project %s failed over from node %s to node %s with snapshot %d, which was %s old; %s", project, f.From, f.To,
		f.Snapshot, Millis(max(f.CreatedAt-f.SnapshotAt, 0)).Std().Round(time.Second), f.Outcome(f.SnapshotAt.Std().UTC().Format(failoverTime)))
	return message, fmt.Sprintf("the data from before the failover is still on node %s; see kontiki volume list %s or, if the node was removed, docker volume ls on its machine", f.From, project)
}

// alertFailover raises the alert for a complete failover. It replaces that of the previous failover, so that each one is
// notified and has its own incident. The leader resolves it like any other alert.
func (t *tx) alertFailover(project string, f *Failover) {
	if !t.has(feature.OutageNotices) {
		return
	}
	if old := t.state().OpenAlert(AlertFailedOver, project); old != nil {
		t.resolveAlert(*old)
	}
	message, hint := f.Summary(project)
	t.noteAlert(nil, AlertNote{ID: f.ID, Severity: SeverityWarning, Kind: AlertFailedOver, Object: project, Project: project, Message: message, Hint: hint})
}

// discardFailover orders the target of a failover that did not complete to delete what it has written.
func (t *tx) discardFailover(project string, f Failover) {
	t.discardCopies(project, f.Volumes, f.To, "copy from a failover that did not complete")
}

func (t *tx) putFailover(project string, f Failover) {
	p := *t.state().Project(project)
	p.Failover = &f
	put(t, tableProjects, &p, &p.Indexes)
}

// noteReturn marks the manual failovers from a node that is ready again, so that they cannot complete during its next absence.
func (t *tx) noteReturn(node string) {
	if !t.has(feature.Lineage) {
		return
	}
	for _, p := range collect(t.state().Projects("")) {
		if f := p.Failover; f.Active() && f.From == node && !f.Automatic {
			next := *f
			next.Returned = true
			t.putFailover(p.Name, next)
		}
	}
}

// forgetFailoverNode fails the failovers to a node that has left the cluster. It keeps a lease that lists projects, because the node may
// only be cut off, and a failover from it must still wait.
func (t *tx) forgetFailoverNode(node string) {
	for _, p := range collect(t.state().Projects("")) {
		if p.Failover.Active() && p.Failover.To == node {
			f := *p.Failover
			f.Phase, f.Error, f.FinishedAt = FailoverFailed, nodeRemoved, t.now
			t.putFailover(p.Name, f)
		}
	}
	if l := get[Lease](t.state(), tableLeases, byID, node); l != nil && (len(l.Projects) == 0 || !t.has(feature.RemovedLeases)) {
		erase(t, tableLeases, l)
	}
}
