package fsm

import "slices"

// When the update of a replicated database fails, each node is ordered to clean up the failed workload and to place the live one
// again. The nodes take turns, and the failed workload's containers keep running their members until then.

// revertAttempts is how often a node may fail to start its member before the others stop waiting for it.
const revertAttempts = 3

// placesMember reports whether a node has a pending order to start the container of the group's live workload.
func (s *State) placesMember(g *DatabaseGroup, node string) bool {
	for r := range s.PendingRepairs(node) {
		if r.Kind != RepairPlace || r.Project != g.Project || r.Attempt > revertAttempts {
			continue
		}
		if w := s.Deployment(r.Deployment); w != nil && w.Service == g.Service && w.Live() && w.Serves(node) && s.GroupOf(w) != nil {
			return true
		}
	}
	return false
}

// awaitsRevert reports whether a node has yet to replace a failed workload of the group with the live one.
func (s *State) awaitsRevert(g *DatabaseGroup, failed *Deployment, node string) bool {
	for r := range s.PendingRepairs(node) {
		if r.Kind == RepairCleanup && r.Deployment == failed.ID {
			return s.GroupOf(failed) != nil && s.placesMember(g, node)
		}
	}
	return false
}

// RevertOrder returns the nodes whose member still works in the container of a failed update, in the order in which they replace it:
// the primary's last. They wait for the nodes in starting, whose member is down or is being restarted.
func (s *State) RevertOrder(g *DatabaseGroup) (starting, waiting []string) {
	for _, m := range g.Members {
		if n := s.Node(m.Node); n == nil || n.State != NodeReady && !g.Holds(n) || m.State == MemberDiscarded || !s.placesMember(g, m.Node) {
			continue
		}
		if w, _ := s.MemberContainer(g, m.Node); w != nil && w.Status.InVain() && passedUpdate(g, w, m) {
			waiting = append(waiting, m.Node)
		} else {
			starting = append(starting, m.Node)
		}
	}
	if i := slices.Index(waiting, g.PrimaryNode()); i >= 0 {
		waiting = append(slices.Delete(waiting, i, i+1), g.PrimaryNode())
	}
	return starting, waiting
}

// passedUpdate reports whether a member has worked in the container of a failed workload, and is not a standby that has failed since.
func passedUpdate(g *DatabaseGroup, w *Deployment, m DatabaseMember) bool {
	step := w.Step(PhaseCopyingFiles, m.Node)
	failed := m.State != MemberEligible || w.Failure != nil && w.Failure.Node == m.Node
	return step != nil && step.State == StepDone && (!failed || m.Name == g.Primary)
}

// AwaitsRevertTurn reports whether w is a workload of a group whose member on the node is in the waiting list of RevertOrder.
func (s *State) AwaitsRevertTurn(w *Deployment, node string) bool {
	g := s.GroupOf(w)
	if g == nil {
		return false
	}
	_, waiting := s.RevertOrder(g)
	return slices.Contains(waiting, node)
}
