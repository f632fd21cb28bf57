package reconcile

import "kontiki/fsm"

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
