package fsm

import (
	"fmt"
	"slices"
	"strings"
)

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

// RevertedBy returns the failed workload whose update of a replicated database a repair undoes, or nil if it is another repair.
func (s *State) RevertedBy(r *Repair) *Deployment {
	if live := s.Deployment(r.Deployment); live == nil || !live.Replicated() {
		return nil
	}
	return s.FailureBehind(r)
}

// FailureBehind returns the failed workload whose predecessor a repair starts again, or nil if it is another repair.
func (s *State) FailureBehind(r *Repair) *Deployment {
	live := s.Deployment(r.Deployment)
	if r.Kind != RepairPlace || r.Object != "" || live == nil {
		return nil
	}
	for w := range s.WorkloadsOf(r.Project) {
		// The command that ended the workload also ordered the repair; see tx.abort.
		if w.Service == live.Service && w.Status.InVain() && w.FinishedAt == r.OrderedAt && w.CreateIndex < r.CreateIndex {
			return w
		}
	}
	return nil
}

// PendingRevert returns the failed workload that a node has yet to replace with the container of live, or nil.
func (s *State) PendingRevert(live *Deployment, node string) *Deployment {
	if !live.Replicated() {
		return nil
	}
	for r := range s.PendingRepairs(node) {
		if r.Deployment != live.ID {
			continue
		}
		if failed := s.RevertedBy(r); failed != nil {
			return failed
		}
	}
	return nil
}

// Revert is the progress of undoing a failed update of a replicated database. It omits the members on unreachable nodes.
type Revert struct {
	Service string `json:"service"`
	Number  uint64 `json:"number"` // of the deployment that failed or was cancelled
	// Restarting lists the nodes that are starting their member with the previous configuration.
	Restarting []string `json:"restarting,omitempty"`
	// Waiting lists the nodes whose member still runs the failed deployment's configuration, in the order of their turns.
	Waiting []string `json:"waiting,omitempty"`
}

// String describes the revert's progress.
func (r Revert) String() string {
	var parts []string
	if len(r.Restarting) > 0 {
		parts = append(parts, "restarting on "+strings.Join(r.Restarting, ", "))
	}
	if len(r.Waiting) > 0 {
		parts = append(parts, fmt.Sprintf("the configuration of #%d is still running on %s", r.Number, strings.Join(r.Waiting, ", ")))
	}
	return fmt.Sprintf("reverting the members of service %s after deployment #%d (%d remaining): %s", r.Service, r.Number,
		len(r.Restarting)+len(r.Waiting), strings.Join(parts, "; "))
}

// RevertOf returns the revert that is in progress in a group, or nil.
func (s *State) RevertOf(g *DatabaseGroup) *Revert {
	live := s.Workload(s.ActiveOf(s.Project(g.Project)), g.Service)
	if live == nil {
		return nil
	}
	r := Revert{Service: g.Service}
	unaffected := func(node string) bool {
		failed := s.PendingRevert(live, node)
		if failed == nil || !s.reachedMember(g, failed, node) {
			return true
		}
		r.Number = max(r.Number, failed.Number)
		return false
	}
	starting, waiting := s.RevertOrder(g)
	r.Restarting, r.Waiting = slices.DeleteFunc(starting, unaffected), slices.DeleteFunc(waiting, unaffected)
	if r.Number == 0 {
		return nil
	}
	return &r
}

// reachedMember reports whether a failed update replaced the container of a node's member. The other nodes get the same orders, but
// restart nothing.
func (s *State) reachedMember(g *DatabaseGroup, failed *Deployment, node string) bool {
	current, _ := s.MemberContainer(g, node)
	step := failed.Step(PhaseCopyingFiles, node)
	return current != nil && current.ID == failed.ID || step != nil && step.State == StepDone || failed.Failure != nil && failed.Failure.Node == node
}

// revertsOf returns the reverts in progress that d caused or, if d is active, all of its project.
func (s *State) revertsOf(d *Deployment) (out []Revert) {
	if !d.IsParent() || d.Status != StatusActive && !d.Status.InVain() {
		return nil
	}
	for g := range s.DatabaseGroupsOf(d.Project) {
		if r := s.RevertOf(g); r != nil && (d.Status == StatusActive || r.Number == d.Number) {
			out = append(out, *r)
		}
	}
	return out
}
