package fsm

import "fmt"

// QueueBlockers returns, by project, the repair that the project's next deployment waits for. An aborted one-shot service must stop
// first, so that a migration never runs twice at once. The members of a replicated database get one attempt to start again, because an
// update keeps them from starting and would then wait for the database to recover.
func (s *State) QueueBlockers() map[string]*Repair {
	blockers := map[string]*Repair{}
	for n := range s.Nodes() {
		if n.State == NodeLost || n.State == NodeLeaving {
			continue
		}
		for r := range s.PendingRepairs(n.ID) {
			d := s.Deployment(r.Deployment)
			if d == nil {
				continue
			}
			stopsOneShot := r.Kind == RepairCleanup && d.OneShot && d.Status.InVain() && d.Step(PhaseCopyingFiles, n.ID) != nil
			// A health repair names an object. It does not count, because the deployment may be the fix.
			restartsMember := r.Kind == RepairPlace && r.Object == "" && r.Attempt == 1 && n.State == NodeReady && d.Replicated() && d.Live() && d.Serves(n.ID)
			if stopsOneShot || restartsMember {
				blockers[d.Project] = r
			}
		}
	}
	return blockers
}

// queuedFor describes the repair that a queued deployment waits for, or returns "".
func (s *State) queuedFor(d *Deployment) string {
	if d.Status != StatusQueued {
		return ""
	}
	r := s.QueueBlockers()[d.Project]
	if r == nil {
		return ""
	}
	w := s.Deployment(r.Deployment)
	if failed := s.RevertedBy(r); failed != nil {
		return fmt.Sprintf("%s to be reverted after deployment #%d", w.DisplayName(), failed.Number)
	}
	if r.Kind == RepairPlace {
		return fmt.Sprintf("%s to start on node %s", w.DisplayName(), r.Node)
	}
	return fmt.Sprintf("%s of deployment #%d to stop on node %s", w.DisplayName(), w.Number, r.Node)
}
