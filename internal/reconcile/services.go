package reconcile

import (
	"fmt"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// planImmovable checks a running service that cannot be reassigned. It fails when its node is lost or removed; until then
// its steps may be retried.
func (p *planner) planImmovable(d *fsm.Deployment) {
	for _, id := range d.Targets {
		if placement.Retained(p.node(id)) || d.OneShot && d.WaitingFor != "" {
			continue
		}
		why := "the node has its volumes"
		if d.OneShot {
			why = "it may still be running there"
		}
		p.emit(fsm.DeploymentFail{ID: d.ID, Phase: d.Phase, Failure: fsm.Failure{Phase: d.Phase, Node: id, Code: errs.NodeLost,
			Message: fmt.Sprintf("node %s is lost or being removed, and the service cannot move: %s", id, why), Hint: recoveryHint(id)}})
		return
	}
	p.planSteps(d)
}

// stoppingOneShots returns the projects with a one-shot service that was aborted and may still be running. Their next
// deployment waits, so that a migration never runs twice at once.
func (p *planner) stoppingOneShots() map[string]bool {
	projects := map[string]bool{}
	for _, n := range p.nodes {
		if !placement.Retained(n) {
			continue
		}
		for r := range p.s.PendingRepairs(n.ID) {
			if d := p.s.Deployment(r.Deployment); r.Kind == fsm.RepairCleanup && d != nil && d.OneShot && d.Status.InVain() &&
				d.Step(fsm.PhaseCopyingFiles, n.ID) != nil {
				projects[d.Project] = true
			}
		}
	}
	return projects
}

// rollbackWindow returns how long after going live a failure of the workload rolls its deployment back. A service that
// was carried over is not watched, because the deployment did not change it.
func rollbackWindow(s *fsm.State, d *fsm.Deployment) fsm.Millis {
	if d.Status != fsm.StatusActive || d.IsParent() {
		return 0
	}
	if owner := s.Owner(d); !d.IsChild() || owner.ID == d.Parent {
		return owner.Spec.RollbackWindow
	}
	return 0
}
