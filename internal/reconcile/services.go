package reconcile

import (
	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// recoveringProjects returns the projects whose next deployment waits for a repair. An aborted one-shot service must stop first,
// so that a migration never runs twice at once. The members of a replicated database get one attempt to start again, because an
// update keeps them from starting and would then wait for the database to recover.
func (p *planner) recoveringProjects() map[string]bool {
	projects := map[string]bool{}
	for _, n := range p.nodes {
		if !placement.Retained(n) {
			continue
		}
		for r := range p.s.PendingRepairs(n.ID) {
			d := p.s.Deployment(r.Deployment)
			if d == nil {
				continue
			}
			stopsOneShot := r.Kind == fsm.RepairCleanup && d.OneShot && d.Status.InVain() && d.Step(fsm.PhaseCopyingFiles, n.ID) != nil
			// A health repair names an object. It does not count, because the deployment may be the fix.
			restartsMember := r.Kind == fsm.RepairPlace && r.Object == "" && r.Attempt == 1 && n.State == fsm.NodeReady && d.Replicated() && d.Live() && d.Serves(n.ID)
			if stopsOneShot || restartsMember {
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
