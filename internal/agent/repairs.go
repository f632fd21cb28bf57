package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/lock"
)

// runRepair runs one attempt of a repair and reports the result.
func (a *Agent) runRepair(ctx context.Context, r *fsm.Repair) {
	logger := a.cfg.Logger.With("repair", r.ID, "kind", r.Kind, "project", r.Project, "deployment", r.Deployment)
	report := fsm.RepairReport{ID: r.ID, Node: a.cfg.Node, Attempt: r.Attempt}
	log := &stepLog{logger: logger}
	err := a.repair(ctx, r, log, &report)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		report.Failed, report.Message = true, errs.ClipTo(withCode(log.masked(err.Error()), err), 1000)
		logger.Warn("automatic repair failed", "error", report.Message, "last", log.lines())
	}
	if err := a.propose(ctx, report); err != nil && ctx.Err() == nil && !stale(err) {
		logger.Error("failed to record the result of an automatic repair", "error", err)
	}
}

// withCode prefixes text with the error's code, because a repair report has no field for the code.
func withCode(text string, err error) string {
	if code := errs.CodeOf(err); code != errs.Internal {
		return string(code) + ": " + text
	}
	return text
}

func (a *Agent) repair(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	if err := fault.Point("agent.repair.before"); err != nil {
		return err
	}
	var err error
	switch r.Kind {
	case fsm.RepairPlace:
		err = a.place(ctx, r, log, report)
	case fsm.RepairRetire:
		err = a.retire(ctx, r, report)
	case fsm.RepairCleanup:
		err = a.cleanup(ctx, r)
	case fsm.RepairForget:
		err = a.forget(ctx, r)
	case fsm.RepairRestart:
		err = a.restart(ctx, r, log, report)
	case fsm.RepairRemove:
		err = a.removeOrphan(ctx, r, report)
	case fsm.RepairFetchBlob:
		err = a.fetchBlob(ctx, r, report)
	case fsm.RepairFetchImage:
		err = a.fetchImage(ctx, r, log, report)
	case fsm.RepairDropBlob:
		err = a.dropBlob(ctx, r, report)
	default:
		err = errs.New(errs.UnknownCommand, "this version of kontiki does not support the repair %q", r.Kind).WithHint("upgrade kontiki on this node")
	}
	if err == nil {
		err = a.reportStrayVolumes(ctx, r)
	}
	if err != nil {
		return err
	}
	return fault.Point("agent.repair.after")
}

// place makes this node serve a live deployment, using the same steps as the deployment's phases. If the node already
// serves the deployment, place also fixes the current symlink. Otherwise the symlink is switched after the report is
// committed. If the deployment has been replaced in the meantime, or the repair is no longer needed, place removes what
// earlier attempts created.
func (a *Agent) place(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	slots := a.slotsFor(ctx, r.Deployment)
	unlock, err := a.locks.Shared(ctx, r.Project, slots)
	if err != nil {
		return err
	}
	d := a.cfg.Replica.State().Deployment(r.Deployment) // read under the lock, because a removal may have run first
	if ended := d == nil || !d.Live(); ended || a.placementObsolete(r, d) || a.endsForDrain(r, d) {
		unlock()
		if report.Message = "the deployment is no longer live"; !ended {
			report.Message = "no longer needed: another replica is reachable"
		}
		if d != nil && d.Serves(a.cfg.Node) {
			return nil
		}
		if d != nil && d.IsImage() && keepsArtifact(d) { // keep its image for a rollback
			return a.endApp(ctx, r.Project, r.Deployment)
		}
		return a.cleanup(ctx, r)
	}
	if d.IsImage() && !a.hasEngine() { // the node has since been restarted without Docker, so a retry would not help
		unlock()
		report.Message = "replica not started: this node has no Docker engine"
		return nil
	}
	inst, held, err := a.ensureServed(ctx, slots, d, log)
	unlock()
	if errors.Is(err, errReplaced) {
		report.Message = "replica not started: the deployment was replaced by another one"
		return nil
	}
	if err != nil {
		return err
	}
	report.Instance = inst
	for _, h := range held {
		report.Digests = append(report.Digests, h.Digest)
	}
	a.awaitRevertedMember(ctx, d)
	if err := a.follow(ctx, r.Project); err != nil || d.IsImage() || r.Object != fsm.ObjectDeep {
		return err
	}
	// Compare the files last, because service must be restored quickly and a large release is slow to read.
	return a.repairRelease(ctx, d)
}

// awaitsRemoval reports whether r places a deployment on a node that has yet to finish an earlier cleanup or retirement of it,
// which would remove the new replica.
func awaitsRemoval(s *fsm.State, r *fsm.Repair) bool {
	if d := s.Deployment(r.Deployment); r.Kind != fsm.RepairPlace || d == nil || d.Serves(r.Node) {
		return false
	}
	for earlier := range s.PendingRepairs(r.Node) {
		removes := earlier.Kind == fsm.RepairCleanup || earlier.Kind == fsm.RepairRetire
		if removes && earlier.Deployment == r.Deployment && earlier.CreateIndex <= r.CreateIndex {
			return true
		}
	}
	return false
}

// ensureServed brings this node's instance of a live deployment to its expected state. If the deployment was replaced
// while its container started, the container is stopped again, because the retire repair may have run before the
// container existed. The caller holds one of the slots.
func (a *Agent) ensureServed(ctx context.Context, slots *lock.Semaphore, d *fsm.Deployment, log *stepLog) (fsm.Instance, []fsm.Held, error) {
	inst, held, err := a.ensureCopied(ctx, d, log)
	if now := a.cfg.Replica.State().Deployment(d.ID); d.IsImage() && ctx.Err() == nil && (now == nil || !now.Live()) {
		if err := a.stopApp(ctx, d.Project, d.ID, now, a.graceOf(d)); err != nil {
			return inst, nil, fmt.Errorf("failed to stop the container of deployment %s, which was replaced: %w", d.ID, err)
		}
		return inst, nil, errReplaced
	}
	if err != nil {
		return inst, nil, err
	}
	if err := a.ensureLinked(ctx, d, log); err != nil || d.Serves(a.cfg.Node) || d.Replicated() { // a member may copy data for hours
		return inst, held, err
	}
	return inst, held, a.awaitHealthy(ctx, slots, d, log)
}

// cleanup removes this node's files, container and images of a deployment, unless the node serves it. It waits for
// other work on the project, because a canceled step could otherwise recreate what was removed. The container is
// stopped before that wait, so that its grace period does not block the project.
func (a *Agent) cleanup(ctx context.Context, r *fsm.Repair) error {
	if err := a.endApp(ctx, r.Project, r.Deployment); err != nil {
		return err
	}
	unlock, err := a.locks.Exclusive(ctx, r.Project, a.repairSlots)
	if err != nil {
		return err
	}
	defer unlock()
	s := a.cfg.Replica.State()
	if d := s.Deployment(r.Deployment); d != nil && d.Live() && d.Serves(a.cfg.Node) {
		return errs.New(errs.Conflict, "deployment %s is %s and cannot be removed", r.Deployment, d.Status)
	}
	if err := a.removeApp(ctx, s, r.Project, r.Deployment); err != nil {
		return err
	}
	if err := a.leave(ctx, s, r); err != nil {
		return err
	}
	if err := a.cfg.Sites.Prune(ctx, r.Project, func(d string) bool { return d != r.Deployment }); err != nil {
		return fmt.Errorf("failed to remove the release: %w", err)
	}
	if !a.usesServer(s, r) {
		return a.cfg.SiteServers.RemoveServer(ctx, r.Project)
	}
	return nil
}

// usesServer reports whether this node still needs the project's site server after the removal, either for a deployment
// that it serves or for work in progress. If that work fails, its own cleanup removes the server.
func (a *Agent) usesServer(s *fsm.State, r *fsm.Repair) bool {
	removed := map[string]bool{r.Deployment: true}
	for open := range s.PendingRepairs(a.cfg.Node) {
		if open.Project != r.Project || open.ID == r.ID {
			continue
		}
		switch open.Kind {
		case fsm.RepairPlace:
			// Count a pending placement only if its deployment is still live. An obsolete placement ends in a cleanup,
			// and two cleanups would each leave the server for the other to remove.
			if d := s.Deployment(open.Deployment); d != nil && d.Live() && !d.IsImage() {
				return true
			}
		case fsm.RepairCleanup:
			// Treat the deployment as removed: its cleanup may have finished, with the report not yet committed.
			removed[open.Deployment] = true
		}
	}
	for d := range s.DeploymentsOf(r.Project, 0) {
		if !removed[d.ID] && !d.IsImage() && (d.Serves(a.cfg.Node) || d.Status == fsm.StatusRunning && a.prepares(d)) {
			return true
		}
	}
	return false
}

// prepares reports whether this node has started work on the deployment as a target.
func (a *Agent) prepares(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.Steps, func(s fsm.Step) bool {
		return s.Node == a.cfg.Node && d.RoleIn(s.Phase) == fsm.RoleTarget
	})
}

// forget removes all resources of a deleted project from this node. It keeps what belongs to a new project of the same
// name.
func (a *Agent) forget(ctx context.Context, r *fsm.Repair) error {
	if err := a.endDeleted(ctx, r.Project); err != nil {
		return err
	}
	unlock, err := a.locks.Exclusive(ctx, r.Project, a.repairSlots)
	if err != nil {
		return err
	}
	defer unlock()
	s := a.cfg.Replica.State()
	if err := a.forgetApps(ctx, r); err != nil {
		return err
	}
	if !a.usesServer(s, r) {
		if err := a.cfg.SiteServers.RemoveServer(ctx, r.Project); err != nil {
			return fmt.Errorf("failed to remove the static site server for project %s: %w", r.Project, err)
		}
	}
	if err := a.cfg.Sites.Prune(ctx, r.Project, func(d string) bool { return s.Deployment(d) != nil }); err != nil {
		return fmt.Errorf("failed to remove the files of project %s: %w", r.Project, err)
	}
	return nil
}

// repairRelease compares a release with its manifest byte by byte, and replaces it if it was modified.
func (a *Agent) repairRelease(ctx context.Context, d *fsm.Deployment) error {
	unlock, err := a.locks.Shared(ctx, d.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if now := a.cfg.Replica.State().Deployment(d.ID); now == nil || !now.Live() {
		return nil
	}
	return a.ensureRelease(ctx, d, a.cfg.Sites.RepairRelease)
}
