package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

const (
	// windowPause is the polling interval for a deployment in its rollback window.
	windowPause = time.Second
	// unhealthyRounds is the number of consecutive unhealthy reports from one node that triggers a rollback.
	unhealthyRounds = 2
	// windowCrashes is the number of crashes on one node that triggers a rollback. The engine can restart a container between two reports.
	windowCrashes = 2
	// refusedRounds is the number of unhealthy reports after which the container is also restarted. If the deployment
	// is still active after that many reports, its rollback must have been rejected, for example because the queue was
	// full.
	refusedRounds = 5
)

// windows tracks the rollback windows of active deployments on this leader's clock. The zero value is ready to use.
// Only the loop's goroutine may use it.
type windows struct {
	of          map[string]*window // keyed by deployment ID
	requestedAt time.Time
}

// window is the rollback window of one deployment.
type window struct {
	since     time.Time       // when this leader saw the deployment become active
	over      bool            // whether the window has closed; it never reopens
	unhealthy streak[string]  // consecutive unhealthy reports, by node
	retrying  map[string]bool // nodes whose container has failed a health check with retries left, and has not recovered
	loggedAt  map[string]time.Time
	crashes   map[string]*crashes // by node
}

// crashes counts how often a container has exited with an error since it was first reported.
type crashes struct {
	count    int
	restarts Restarts
	exited   fsm.ContainerRun // the last run whose exit is counted
}

// noteCrashes updates a node's number of crashes. The engine restarts a container only a few times, and not at all if it
// needs a lease. The node then reports the exit, and the leader orders a repair.
func (x *window) noteCrashes(node string, c *inventory.Container) {
	if c == nil {
		return
	}
	seen := x.crashes[node]
	if seen == nil {
		seen = &crashes{restarts: Restarts{c.Restarts, runOf(c)}}
		x.crashes[node] = seen
	}
	next, byEngine := seen.restarts.observe(c)
	seen.restarts, seen.count = next, seen.count+byEngine
	// Docker's own stop ends a process with 137 or 143.
	failed := !slices.ContainsFunc([]string{" 0", " 137", " 143"}, func(code string) bool { return strings.HasSuffix(c.LastExit, code) })
	if c.State == "exited" && failed && runOf(c) != seen.exited {
		seen.exited, seen.count = runOf(c), seen.count+1
	}
}

// crashLoop returns the reason for a rollback if a container has crashed too often, or "". It forgets the crashes if they are excused,
// which it asks only if there are any.
func (x *window) crashLoop(excused func() bool) string {
	for _, node := range slices.Sorted(maps.Keys(x.crashes)) {
		if seen := x.crashes[node]; seen.count > 0 && excused() {
			seen.count = 0
		} else if seen.count >= windowCrashes {
			return fmt.Sprintf("the deployment crashed repeatedly on node %s within its rollback window", node)
		}
	}
	return ""
}

// note opens the rollback window of a deployment that became active. If the deployment was already active before this
// leader's first pass, the window starts now, unless it has expired or a wrong clock has dated it ahead. The log time alone
// does not show that, because it lags after the cluster was down.
func (t *windows) note(s *fsm.State, d *fsm.Deployment, now time.Time, first bool) {
	length := rollbackWindow(s, d)
	if length <= 0 {
		delete(t.of, d.ID)
		return
	}
	if t.of[d.ID] != nil {
		return
	}
	if t.of == nil {
		t.of = map[string]*window{}
	}
	t.of[d.ID] = &window{since: now, retrying: map[string]bool{}, loggedAt: map[string]time.Time{}, crashes: map[string]*crashes{},
		over: first && (s.CurrentTime(fsm.TimeOf(now))-d.FinishedAt > fsm.Time(length) || d.FinishedAt.Ahead(fsm.TimeOf(now)))}
}

// due returns the deployments with open windows if it is time to poll their nodes, and nil otherwise.
func (t *windows) due(s *fsm.State, now time.Time) (out []*fsm.Deployment) {
	if now.Sub(t.requestedAt) < windowPause {
		return nil
	}
	for id, x := range t.of {
		if d := s.Deployment(id); d != nil && !x.over {
			t.requestedAt = now
			out = append(out, d)
		}
	}
	return out
}

// open returns the deployments with open windows, except those that have been unhealthy for refusedRounds.
func (t *windows) open() map[string]bool {
	out := map[string]bool{}
	for id, x := range t.of {
		rounds := 0
		for _, n := range x.unhealthy {
			rounds = max(rounds, n)
		}
		if !x.over && rounds < refusedRounds {
			out[id] = true
		}
	}
	return out
}

// failing closes expired windows and returns the deployments to roll back, each with its reason.
func (t *windows) failing(s *fsm.State, now time.Time, inventories map[string]inventory.Report) map[string]string {
	out := map[string]string{}
	for id, x := range t.of {
		d := s.Deployment(id)
		if d == nil || rollbackWindow(s, d) <= 0 {
			delete(t.of, id)
			continue
		}
		x.over = x.over || now.Sub(x.since) > rollbackWindow(s, d).Std()+x.extension(d.Spec.Health)
		x.over = x.over || s.LeaseLapsed(d.Project, d.FinishedAt, fsm.TimeOf(now)) // the failures that follow are not the deployment's
		if x.over {
			continue
		}
		if stoppedOnPurpose(s, d) || lostDatabase(s, d) {
			clear(x.unhealthy)
			clear(x.retrying)
			clear(x.crashes)
		} else if reason := cmp.Or(x.round(id, now, inventories), x.crashLoop(func() bool { return disturbed(s, d) })); reason != "" {
			out[id] = reason
		}
	}
	return out
}

// extension returns how long the window stays open after its end, so that a failing health check can use up its retries.
func (x *window) extension(h fsm.Health) time.Duration {
	if len(x.retrying) == 0 {
		return 0
	}
	return min(fsm.Millis(h.Retries)*(h.Interval+h.Timeout), fsm.Longest).Std() + pollTimeout
}

// disturbed reports whether d may crash because a service of its project is stopped on purpose, or another that runs a database is down.
func disturbed(s *fsm.State, d *fsm.Deployment) bool {
	return slices.ContainsFunc(s.ActiveWorkloads(s.Project(d.Project)), func(w *fsm.Deployment) bool {
		return stoppedOnPurpose(s, w) || w.ID != d.ID && w.RunsDatabase() && (w.Stopped || !w.Health.Status.Serving())
	})
}

// lostDatabase reports whether a database has gone down since d went live, other than because of d's deployment. A rollback would not fix that.
func lostDatabase(s *fsm.State, d *fsm.Deployment) bool {
	p := s.Project(d.Project)
	return slices.ContainsFunc(s.ActiveWorkloads(p), func(w *fsm.Deployment) bool {
		restored := p.Restore.Active() && slices.Contains(p.Restore.Services, w.Service)
		down := w.Stopped || w.Number != d.Number && !w.Health.Status.Serving()
		return w.ID != d.ID && w.RunsDatabase() && (restored || stoppedOnPurpose(s, w) || down && w.Health.Since > d.FinishedAt)
	})
}

// stoppedOnPurpose reports whether d's container may be down because another deployment needs its volumes, or because it has yet
// to start again after such a deployment or a move has failed. Unlike that start, the repair of a failure names its object.
func stoppedOnPurpose(s *fsm.State, d *fsm.Deployment) bool {
	for next := range s.DeploymentsIn(fsm.StatusRunning) {
		if next.Project == d.Project && next.Phase.Order() > fsm.PhaseBuilding.Order() && s.Excludes(next, d) {
			return true
		}
	}
	for _, x := range d.Instances {
		for r := range s.PendingRepairs(x.Node) {
			if r.Kind == fsm.RepairPlace && r.Deployment == d.ID && r.Object == "" {
				return true
			}
		}
	}
	return false
}

// round counts the nodes' reports of one deployment and returns the reason to roll it back, or "". A report that omits
// the deployment changes nothing. Two reports from a node that are less than windowPause/2 apart count as one.
func (x *window) round(id string, now time.Time, inventories map[string]inventory.Report) (reason string) {
	for _, node := range slices.Sorted(maps.Keys(inventories)) {
		for _, h := range inventories[node].Holdings {
			if h.Deployment != id {
				continue
			}
			switch {
			case h.Server && h.Container != nil && h.Container.Health == fsm.HealthStarting:
				// The container is still starting, so leave its unhealthy count unchanged. A restart after a failure
				// must not reset the count.
			case h.Server:
				delete(x.unhealthy, node)
				delete(x.retrying, node)
			case h.Container != nil && h.Container.Retrying:
				x.retrying[node] = true
			case now.Sub(x.loggedAt[node]) >= windowPause/2:
				x.unhealthy.bad(node)
				x.loggedAt[node] = now
			}
			x.noteCrashes(node, h.Container)
			if x.unhealthy[node] >= unhealthyRounds && reason == "" {
				reason = fmt.Sprintf("the deployment stopped or became unhealthy on node %s within its rollback window", node)
			}
		}
	}
	return reason
}

// planRollbacks orders one rollback for each active deployment that failed in its rollback window. The loop assigns the
// new deployment's ID.
func (p *planner) planRollbacks() {
	ordered := map[string]bool{} // keyed by project, because several of its services may fail at once
	for _, id := range slices.Sorted(maps.Keys(p.o.Failing)) {
		d := p.s.Deployment(id)
		target := p.rollbackTarget(d)
		if target == nil || ordered[d.Project] {
			continue
		}
		ordered[d.Project] = true
		reason := d.Qualify(p.o.Failing[id])
		p.emit(fsm.DeploymentRollback{Project: d.Project, Target: target.ID, Automatic: true, From: p.s.Owner(d).ID,
			Reason: fmt.Sprintf("queued to roll back from deployment %d: %s", d.Number, reason)})
	}
}

// rollbackTarget returns the target for an automatic rollback of the deployment, or nil. A rollback is never rolled
// back, because that would return to the deployment that failed. A deployment that is about to be replaced by a newer
// deployment is not rolled back either.
func (p *planner) rollbackTarget(d *fsm.Deployment) *fsm.Deployment {
	if d == nil || d.Status != fsm.StatusActive {
		return nil
	}
	if owner := p.s.Owner(d); p.isRollback(owner) || p.hasNewer(owner) || p.s.CheckAutomaticRollback(d) != nil {
		return nil
	}
	return p.s.RollbackTarget(p.s.Project(d.Project))
}

// isRollback reports whether the deployment restores a deployment that was active before. Promoting a preview or
// applying variables is not a rollback.
func (p *planner) isRollback(d *fsm.Deployment) bool {
	if d.RollbackOf == "" || d.AppliesVariables() {
		return d.Reverts != ""
	}
	of := p.s.Deployment(d.RollbackOf)
	return of == nil || of.Status != fsm.StatusPreview
}

// hasNewer reports whether a newer deployment of the project is in progress, or an automatic rollback has been tried.
func (p *planner) hasNewer(d *fsm.Deployment) bool {
	for newer := range p.s.DeploymentsOf(d.Project, 0) {
		if newer.Number <= d.Number {
			return false
		}
		if newer.Automatic || !newer.Preview && !newer.Status.Terminal() {
			return true
		}
	}
	return false
}
