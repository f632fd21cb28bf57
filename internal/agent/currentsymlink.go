package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
	"kontiki/internal/base/fault"
)

// placementKey identifies one placement of a deployment on this node. If the deployment is retired and placed here
// again, it gets a different key.
type placementKey struct {
	deployment string
	at         uint64 // log index at which the deployment was placed on this node
}

// placementOf returns the placement of a deployment that this node serves.
func (a *Agent) placementOf(d *fsm.Deployment) placementKey {
	at := slices.IndexFunc(d.Instances, func(i fsm.Instance) bool { return i.Node == a.cfg.Node })
	return placementKey{d.ID, d.Instances[at].PlacedIndex}
}

// sweepActive updates the current symlinks to match the routes. A route changes when its log entry is applied, and the
// symlink a moment later. Container deployments have no symlink.
func (a *Agent) sweepActive(ctx context.Context, s *fsm.State) {
	waits := uint64(0) // log index of the first deployment that the next sweep must revisit; 0 if none
	for d := range fsm.Numbered(s.DeploymentsSince(a.seen)) {
		if d.Status != fsm.StatusActive {
			continue
		}
		a.stopOrder.note(s, d)
		if d.Serves(a.cfg.Node) && !a.sweepCurrent(ctx, d) && waits == 0 {
			waits = d.ModifyIndex
		}
	}
	if a.seen = s.Index; waits > 0 {
		a.seen = waits - 1
	}
}

// sweepCurrent starts the switch to an active deployment on this node, unless that is already done. It returns false if
// another switch of the project is in progress, and must then be called again after that switch ends.
func (a *Agent) sweepCurrent(ctx context.Context, d *fsm.Deployment) bool {
	placed, project := a.placementOf(d), d.Project
	if !d.IsImage() && a.current[project] != placed {
		key := jobKey{kind: jobSwitch, id: project}
		if a.jobs[key] != nil {
			return false
		}
		a.settled.behind(project)
		a.start(ctx, key, func(ctx context.Context) { a.runSwitch(ctx, project) })
	}
	a.current[project] = placed
	return true
}

// notifyAfter is the number of failed switches after which the leader is notified. Only the leader can order the repair
// of a damaged release, and the switch keeps failing until then.
const notifyAfter = 3

// runSwitch points the project's current symlink to the active deployment. It retries until it succeeds or this node no
// longer serves the project.
func (a *Agent) runSwitch(ctx context.Context, project string) {
	for try := 0; ; try++ {
		err := a.follow(ctx, project)
		if err == nil {
			return
		}
		a.cfg.Logger.Warn("cannot switch the \"current\" symlink to the new release; retrying", "project", project, "error", err)
		if try >= notifyAfter-1 {
			a.reportStuckSwitch(project)
		}
		if backoff.For(ctx, backoff.Exponential(100*time.Millisecond, try+1, 10*time.Second)) != nil {
			return
		}
	}
}

// reportStuckSwitch includes a project whose switch keeps failing in the inventory, and notifies the leader.
func (a *Agent) reportStuckSwitch(project string) {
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

// follow points the current symlink to the active deployment. It checks the state again afterwards, so that after
// concurrent calls the symlink points to the newest deployment.
func (a *Agent) follow(ctx context.Context, project string) error {
	for {
		s := a.cfg.Replica.State()
		d := s.ActiveOf(s.Project(project))
		if d == nil || !d.Serves(a.cfg.Node) || d.IsImage() {
			return nil
		}
		if err := a.switchTo(ctx, d); err != nil {
			return fmt.Errorf("failed to point the symlink \"current\" to deployment %s: %w", d.ID, err)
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

// leave moves the current symlink away from a release that is about to be removed: it points the symlink to another
// release, or removes it. It does nothing if this node serves the project's active deployment from disk, because follow
// updates the symlink in that case.
func (a *Agent) leave(ctx context.Context, s *fsm.State, r *fsm.Repair) error {
	if active := s.ActiveOf(s.Project(r.Project)); active != nil && active.Serves(a.cfg.Node) && !active.IsImage() {
		return nil
	}
	for d := range s.DeploymentsOf(r.Project, 0) {
		if d.ID != r.Deployment && !d.IsImage() && d.Serves(a.cfg.Node) && d.Status == fsm.StatusSuperseded {
			err := a.cfg.Sites.EnsureCurrent(ctx, r.Project, d.ID)
			if errs.CodeOf(err) == errs.NotFound {
				continue // the release was removed externally, and superseded releases are not repaired
			}
			if err != nil {
				return fmt.Errorf("failed to point the symlink \"current\" to deployment %s: %w", d.ID, err)
			}
			return nil
		}
	}
	if err := a.cfg.Sites.LeaveCurrent(ctx, r.Project, r.Deployment); err != nil {
		return fmt.Errorf("failed to remove the symlink \"current\" of deployment %s: %w", r.Deployment, err)
	}
	return nil
}
