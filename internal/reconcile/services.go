package reconcile

import (
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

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

// rollbackWindow returns the period after going live in which a failure of the workload triggers an automatic rollback.
// A service that was carried over unchanged from an earlier deployment has no such period.
func rollbackWindow(s *fsm.State, d *fsm.Deployment) fsm.Millis {
	if d.Status != fsm.StatusActive || s.Workload(d, d.Service) != d { // a deployment with services is watched through them
		return 0
	}
	if owner := s.Owner(d); owner.ID == d.CreatedBy() {
		return owner.Spec.RollbackWindow
	}
	return 0
}
