package agent

import (
	"context"
	"errors"

	"kontiki/fsm"
)

// resumeAll restores, once at startup, everything that this node should serve: after a reboot the files exist but no
// containers run. Remaining problems appear in the node's inventory, and the leader orders their repair.
func (a *Agent) resumeAll(ctx context.Context, s *fsm.State) {
	var served []*fsm.Deployment
	for d := range s.Deployments("") {
		if d.Live() && d.Serves(a.cfg.Node) {
			served = append(served, d)
		}
	}
	a.settled.begin(served)
	for _, d := range served {
		a.start(ctx, jobKey{kind: jobResume, id: d.ID}, func(ctx context.Context) {
			defer a.settled.resumed(d)
			a.repairSlots.Do(ctx, func() { a.resume(ctx, d) })
		})
	}
}

// resume restores a workload that was live at startup. If it was active, the workload that is active now takes its place.
func (a *Agent) resume(ctx context.Context, was *fsm.Deployment) {
	unlock, err := a.locks.Shared(ctx, was.Project, nil)
	if err != nil {
		return // the node is shutting down
	}
	defer unlock()
	s := a.cfg.Replica.State()
	d := s.Deployment(was.ID)
	if was.Status == fsm.StatusActive {
		d = s.ActiveFor(was)
	}
	if d == nil || !d.Live() || !d.Serves(a.cfg.Node) {
		return
	}
	if w := s.MemberWorkload(d, a.cfg.Node); w != nil && w.Status.InVain() {
		return // the pending repairs revert the member; see awaitRevertTurn
	}
	log := &stepLog{logger: a.cfg.Logger}
	_, _, err = a.ensureServed(ctx, a.repairSlots, d, log)
	if d.IsImage() && ctx.Err() == nil && a.retiredSince(d) { // the retire repair may have run before the container existed
		err = errors.Join(a.stopApp(ctx, d.Project, d.ID, d, a.graceOf(d)), a.releaseFiles(ctx, d.Project, d))
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, errReplaced) {
		a.cfg.Logger.Warn("cannot resume a deployment after startup", "project", d.Project, "deployment", d.ID, "error", log.masked(err.Error()))
	}
}

// retiredSince reports whether d is still live, but this node neither serves it any more nor has an order to.
func (a *Agent) retiredSince(d *fsm.Deployment) bool {
	s := a.cfg.Replica.State()
	for r := range s.PendingRepairs(a.cfg.Node) {
		if r.Kind == fsm.RepairPlace && r.Deployment == d.ID {
			return false
		}
	}
	now := s.Deployment(d.ID)
	return now != nil && now.Live() && !now.Serves(a.cfg.Node)
}
