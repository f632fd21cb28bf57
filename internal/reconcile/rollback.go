package reconcile

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

const (
	// windowPause is how often nodes are asked about a deployment in its rollback window.
	windowPause = time.Second
	// unhealthyRounds is how often in a row a node has to report a deployment as unhealthy before it is rolled back.
	unhealthyRounds = 2
	// refusedRounds is after how many such rounds it is restarted too. The rollback was refused by then, as by a full queue.
	refusedRounds = 5
)

// windows holds the rollback windows of active deployments, by this leader's own clock. The zero value is ready. Only the
// goroutine of the loop uses it.
type windows struct {
	of    map[string]*window // by deployment
	asked time.Time
}

// window is the rollback window of one deployment.
type window struct {
	since     time.Time   // when this leader saw the deployment become active
	over      bool        // the window is closed, and stays closed
	unhealthy row[string] // rounds in a row that it was unhealthy, by node
	told      map[string]time.Time
}

// note opens the window of a deployment that became active. For one that was active before this leader's first look, the
// window starts now, unless it is over by the log's time. Clocks that disagree can only close such a window early or give it
// its full length again.
func (t *windows) note(s *fsm.State, d *fsm.Deployment, now time.Time, first bool) {
	if d.Status != fsm.StatusActive || d.Spec.RollbackWindow <= 0 {
		delete(t.of, d.ID)
		return
	}
	if t.of[d.ID] != nil {
		return
	}
	if t.of == nil {
		t.of = map[string]*window{}
	}
	t.of[d.ID] = &window{since: now, told: map[string]time.Time{},
		over: first && s.LogTime-d.FinishedAt > fsm.Time(d.Spec.RollbackWindow)}
}

// due gives the deployments with open windows when it is time to ask their nodes again, and otherwise none.
func (t *windows) due(s *fsm.State, now time.Time) (out []*fsm.Deployment) {
	if now.Sub(t.asked) < windowPause {
		return nil
	}
	for id, x := range t.of {
		if d := s.Deployment(id); d != nil && !x.over {
			t.asked = now
			out = append(out, d)
		}
	}
	return out
}

// open gives the deployments whose windows are open, except those whose rollback was refused for refusedRounds.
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

// failing closes windows that are over, and gives the deployments to roll back with the reason for each.
func (t *windows) failing(s *fsm.State, now time.Time, inventories map[string]inventory.Report) map[string]string {
	out := map[string]string{}
	for id, x := range t.of {
		d := s.Deployment(id)
		if d == nil {
			delete(t.of, id)
			continue
		}
		x.over = x.over || now.Sub(x.since) > d.Spec.RollbackWindow.Std()
		if reason := x.round(id, now, inventories); reason != "" && !x.over {
			out[id] = reason
		}
	}
	return out
}

// round counts what the nodes report of one deployment, and says why it has to be rolled back, "" when it has not. A node
// that does not mention the deployment changes nothing. Two reports within half a windowPause count as one.
func (x *window) round(id string, now time.Time, inventories map[string]inventory.Report) (reason string) {
	for _, node := range slices.Sorted(maps.Keys(inventories)) {
		for _, h := range inventories[node].Holdings {
			if h.Deployment != id {
				continue
			}
			switch {
			case h.Server && h.Container != nil && h.Container.Health == fsm.HealthStarting:
				// not healthy yet: a container that starts again after a failure or a restart keeps its count
			case h.Server:
				delete(x.unhealthy, node)
			case now.Sub(x.told[node]) >= windowPause/2:
				x.unhealthy.bad(node)
				x.told[node] = now
			}
			if x.unhealthy[node] >= unhealthyRounds && reason == "" {
				reason = fmt.Sprintf("it does not run or is ill on node %s, within its rollback window", node)
			}
		}
	}
	return reason
}

// planRollbacks orders one rollback for each active deployment that failed in its rollback window. The loop gives the new
// deployment its ID.
func (p *planner) planRollbacks() {
	for _, id := range slices.Sorted(maps.Keys(p.o.Failing)) {
		d := p.s.Deployment(id)
		target := p.wayBack(d)
		if target == nil {
			continue
		}
		p.emit(fsm.DeploymentRollback{Project: d.Project, Target: target.ID, Automatic: true, From: d.ID,
			Reason: fmt.Sprintf("queued to roll back from deployment %d: %s", d.Number, p.o.Failing[id])})
	}
}

// wayBack gives the target of an automatic rollback of the deployment, nil when there is to be none. A rollback is not rolled
// back: that would return to the version that failed. Nor is a deployment that a newer one is about to replace.
func (p *planner) wayBack(d *fsm.Deployment) *fsm.Deployment {
	if d == nil || d.Status != fsm.StatusActive || p.isRollback(d) || p.hasNewer(d) {
		return nil
	}
	return p.s.RollbackTarget(p.s.Project(d.Project))
}

// isRollback reports whether the deployment goes back to one that was active before; promoting a preview is going on.
func (p *planner) isRollback(d *fsm.Deployment) bool {
	if d.RollbackOf == "" {
		return false
	}
	of := p.s.Deployment(d.RollbackOf)
	return of == nil || of.Status != fsm.StatusPreview
}

// hasNewer reports whether a newer deployment of the project is on its way, or an automatic rollback has been tried.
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
