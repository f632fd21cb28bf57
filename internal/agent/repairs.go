package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
	"kontiki/internal/base/lock"
)

// runRepair carries out one attempt of a repair and reports.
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
		logger.Warn("a repair failed", "error", report.Message, "last", log.lines())
	}
	if err := a.propose(ctx, report); err != nil && ctx.Err() == nil && !stale(err) {
		logger.Error("a repair's report was refused", "error", err)
	}
}

// withCode puts the error's code before what it says: a repair has no other place for it.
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
		err = a.removeZombie(ctx, r, report)
	case fsm.RepairFetchBlob:
		err = a.fetchBlob(ctx, r, report)
	case fsm.RepairDropBlob:
		err = a.dropBlob(ctx, r, report)
	default:
		err = errs.New(errs.UnknownCommand, "this version of kontiki does not know the repair %q", r.Kind).WithHint("update this node's kontiki")
	}
	if err != nil {
		return err
	}
	return fault.Point("agent.repair.after")
}

// place makes this node serve a live deployment: the same Ensures as a deployment's own phases. Where it serves already,
// and something of it was found missing, current is put right too; elsewhere it follows the report. When the deployment
// was replaced meanwhile, what an earlier try has made of it is removed.
func (a *Agent) place(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	slots := a.slotsFor(ctx, r.Deployment)
	unlock, err := a.locks.Shared(ctx, r.Project, slots)
	if err != nil {
		return err
	}
	d := a.cfg.Replica.State().Deployment(r.Deployment) // as it is now: a removal may have had the project first
	if d == nil || !d.Live() {
		unlock()
		report.Message = "no longer active"
		if d != nil && d.Serves(a.cfg.Node) {
			return nil
		}
		if d != nil && d.IsImage() && keepsArtifact(d) { // its image stays: there may be a way back to it
			return a.endApp(ctx, r.Project, r.Deployment)
		}
		return a.cleanup(ctx, r)
	}
	if d.IsImage() && !a.hasEngine() { // it was started without since that was ordered; trying again would not help
		unlock()
		report.Message = "not placed: this node has no Docker engine"
		return nil
	}
	inst, held, err := a.ensureServed(ctx, slots, d, log)
	unlock()
	if errors.Is(err, errReplaced) {
		report.Message = "not placed: another deployment replaces it"
		return nil
	}
	if err != nil {
		return err
	}
	report.Instance = inst
	for _, h := range held {
		report.Digests = append(report.Digests, h.Digest)
	}
	if err := a.follow(ctx, r.Project); err != nil || d.IsImage() || r.Object != fsm.ObjectDeep {
		return err
	}
	return a.mendRelease(ctx, d) // last, for what serves has to be back soon and a large release takes its time to read
}

// ensureServed makes all that this node has of a live deployment be as it must. A container of a deployment that was
// replaced while it started is stopped again: the order to retire it may have been carried out before it was there. One of the
// slots is held.
func (a *Agent) ensureServed(ctx context.Context, slots *lock.Room, d *fsm.Deployment, log *stepLog) (fsm.Instance, []fsm.Held, error) {
	inst, held, err := a.ensureCopied(ctx, d, log)
	if err != nil {
		return inst, nil, err
	}
	if now := a.cfg.Replica.State().Deployment(d.ID); d.IsImage() && (now == nil || !now.Live()) {
		if err := a.stopApp(ctx, d.Project, d.ID, now, a.graceOf(d)); err != nil {
			return inst, nil, fmt.Errorf("stop the container of deployment %s, which was replaced: %w", d.ID, err)
		}
		return inst, nil, errReplaced
	}
	if err := a.ensureLinked(ctx, d, log); err != nil || d.Serves(a.cfg.Node) {
		return inst, held, err
	}
	return inst, held, a.ensureAnswers(ctx, slots, d, log)
}

// cleanup removes what this node has of a deployment that does not serve here; what serves is never removed. It waits
// for work on the project to end, or a cancelled step could bring back what was removed. A container ends before that: while it
// does, work on the project goes on.
func (a *Agent) cleanup(ctx context.Context, r *fsm.Repair) error {
	if err := a.endApp(ctx, r.Project, r.Deployment); err != nil {
		return err
	}
	unlock, err := a.locks.Alone(ctx, r.Project, a.upkeep)
	if err != nil {
		return err
	}
	defer unlock()
	s := a.cfg.Replica.State()
	if d := s.Deployment(r.Deployment); d != nil && d.Live() && d.Serves(a.cfg.Node) {
		return errs.New(errs.Conflict, "deployment %s is %s and stays", r.Deployment, d.Status)
	}
	if err := a.removeApp(ctx, s, r.Project, r.Deployment); err != nil {
		return err
	}
	if err := a.leave(ctx, s, r); err != nil {
		return err
	}
	if err := a.cfg.Sites.Prune(ctx, r.Project, func(d string) bool { return d != r.Deployment }); err != nil {
		return fmt.Errorf("remove the release: %w", err)
	}
	if !a.usesServer(s, r) {
		return a.cfg.SiteServers.RemoveServer(ctx, r.Project)
	}
	return nil
}

// leave makes current name another release, or none, when this node no longer serves the project's active one from its disk:
// nothing would ever move it away from the one that is to be removed.
func (a *Agent) leave(ctx context.Context, s *fsm.State, r *fsm.Repair) error {
	if active := s.ActiveOf(s.Project(r.Project)); active != nil && active.Serves(a.cfg.Node) && !active.IsImage() {
		return nil
	}
	for d := range s.DeploymentsOf(r.Project, 0) {
		if d.ID != r.Deployment && !d.IsImage() && d.Serves(a.cfg.Node) && d.Status == fsm.StatusSuperseded {
			err := a.cfg.Sites.EnsureCurrent(ctx, r.Project, d.ID)
			if errs.CodeOf(err) == errs.NotFound {
				continue // somebody has removed it, and nobody looks after what was replaced
			}
			if err != nil {
				return fmt.Errorf("point current to release %s: %w", d.ID, err)
			}
			return nil
		}
	}
	if err := a.cfg.Sites.LeaveCurrent(ctx, r.Project, r.Deployment); err != nil {
		return fmt.Errorf("remove current, which points to release %s: %w", r.Deployment, err)
	}
	return nil
}

// usesServer reports whether the project's server has something to serve on this node besides what is to be removed, now
// or when work under way is done. Whatever that comes to, this node gets to know of its end by another cleanup.
func (a *Agent) usesServer(s *fsm.State, r *fsm.Repair) bool {
	removed := map[string]bool{r.Deployment: true}
	for open := range s.PendingRepairs(a.cfg.Node) {
		if open.Project != r.Project || open.ID == r.ID {
			continue
		}
		switch open.Kind {
		case fsm.RepairPlace: // one that has come to nothing cleans up itself: two of them must not leave the server to each other
			if d := s.Deployment(open.Deployment); d != nil && d.Live() && !d.IsImage() {
				return true
			}
		case fsm.RepairCleanup:
			removed[open.Deployment] = true // and its report may be on its way
		}
	}
	for d := range s.DeploymentsOf(r.Project, 0) {
		if !removed[d.ID] && !d.IsImage() && (d.Serves(a.cfg.Node) || d.Status == fsm.StatusRunning && a.prepares(d)) {
			return true
		}
	}
	return false
}

// prepares reports whether this node has begun to prepare the release.
func (a *Agent) prepares(d *fsm.Deployment) bool {
	return slices.ContainsFunc(d.Steps, func(s fsm.Step) bool {
		return s.Node == a.cfg.Node && d.RoleIn(s.Phase) == fsm.RoleTarget
	})
}

// forget removes all this node has of a deleted project; what a new project of the same name has made since stays.
func (a *Agent) forget(ctx context.Context, r *fsm.Repair) error {
	if err := a.endGone(ctx, r.Project); err != nil {
		return err
	}
	unlock, err := a.locks.Alone(ctx, r.Project, a.upkeep)
	if err != nil {
		return err
	}
	defer unlock()
	s := a.cfg.Replica.State()
	if err := a.forgetApps(ctx, s, r); err != nil {
		return err
	}
	if !a.usesServer(s, r) {
		if err := a.cfg.SiteServers.RemoveServer(ctx, r.Project); err != nil {
			return fmt.Errorf("remove the server of project %s: %w", r.Project, err)
		}
	}
	if err := a.cfg.Sites.Prune(ctx, r.Project, func(d string) bool { return s.Deployment(d) != nil }); err != nil {
		return fmt.Errorf("remove the files of project %s: %w", r.Project, err)
	}
	return nil
}

// dropBlob removes a blob. When something has come to need it since, it stays, and the report says that it is held.
func (a *Agent) dropBlob(ctx context.Context, r *fsm.Repair, report *fsm.RepairReport) error {
	if d := a.needing(r.Digest); d != nil {
		report.Message, report.Digests = "deployment "+d.ID+" needs it", []string{r.Digest}
		return a.cfg.Blobs.Ensure(ctx, r.Digest)
	}
	return a.cfg.Blobs.Drop(ctx, r.Digest)
}

// needing finds a deployment that needs the blob, nil when there is none.
func (a *Agent) needing(digest string) *fsm.Deployment {
	for d := range a.cfg.Replica.State().Deployments("") {
		if slices.Contains(d.Blobs(), digest) {
			return d
		}
	}
	return nil
}

// tellAfter is how many times a switch fails before the leader may know of it: what has come to the release meanwhile is the
// leader's to mend, and the switch goes on failing until it is.
const tellAfter = 3

// runSwitch makes the project's current link name the active deployment, trying until it does or that is no longer the
// active one here.
func (a *Agent) runSwitch(ctx context.Context, project string) {
	for try := 0; ; try++ {
		err := a.follow(ctx, project)
		if err == nil {
			return
		}
		a.cfg.Logger.Warn("current cannot be switched yet", "project", project, "error", err)
		if try >= tellAfter-1 {
			a.tellOfSwitch(project)
		}
		if backoff.For(ctx, backoff.Doubled(100*time.Millisecond, try+1, 10*time.Second)) != nil {
			return
		}
	}
}

// tellOfSwitch lets the inventory say how a project is whose switch does not end.
func (a *Agent) tellOfSwitch(project string) {
	s := a.cfg.Replica.State()
	d := s.ActiveOf(s.Project(project))
	if d == nil || !d.Serves(a.cfg.Node) {
		return
	}
	a.settled.follows(d)
	if a.cfg.Hint != nil {
		a.cfg.Hint(project, "current")
	}
}

// follow makes current name the deployment that is active here. It looks again afterwards: of two at the same time, the
// one that comes last has seen the newest.
func (a *Agent) follow(ctx context.Context, project string) error {
	for {
		s := a.cfg.Replica.State()
		d := s.ActiveOf(s.Project(project))
		if d == nil || !d.Serves(a.cfg.Node) {
			return nil
		}
		if d.IsImage() {
			a.settled.follows(d)
			return nil
		}
		if err := a.switchTo(ctx, d); err != nil {
			return fmt.Errorf("point current to release %s: %w", d.ID, err)
		}
		if now := a.cfg.Replica.State().Project(project); now == nil || now.Active == d.ID {
			a.settled.follows(d)
			return nil
		}
	}
}

func (a *Agent) switchTo(ctx context.Context, d *fsm.Deployment) error {
	unlock, err := a.locks.Shared(ctx, d.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	if err := fault.Point("agent.switch.before"); err != nil {
		return err
	}
	if err := a.cfg.Sites.EnsureCurrent(ctx, d.Project, d.ID); err != nil {
		return err
	}
	return fault.Point("agent.switch.after")
}
