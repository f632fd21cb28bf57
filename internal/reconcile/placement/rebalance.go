package placement

import (
	"cmp"
	"maps"
	"slices"

	"kontiki/fsm"
	"kontiki/inventory"
)

// Returned returns the schedulable node that has waited longest to get replicas back, or nil.
func (s *Scheduler) Returned() (first *fsm.Node) {
	for _, n := range s.Nodes {
		if n.RebalanceIndex > 0 && s.Schedulable(n) && (first == nil || n.RebalanceIndex < first.RebalanceIndex) {
			first = n
		}
	}
	return first
}

// move is a set of one application's workloads that would move from one node together.
type move struct {
	workloads []*fsm.Deployment
	gain      int64
}

// The gains of moves that are worthwhile regardless of load. They exceed any share.
const (
	gainSpread = 1 << 62 >> iota
	gainTogether
)

// Moves returns the sets of workloads that should move to a node, best first. After each move the rest must be computed again.
// Every move adds replicas to the node and removes none from it, so the moves come to an end.
func (s *Scheduler) Moves(to *fsm.Node) (out [][]*fsm.Deployment) {
	var moves []move
	for _, project := range slices.Sorted(maps.Keys(s.current().replicas)) {
		on := map[string][]*fsm.Deployment{}
		for _, r := range s.current().replicas[project] {
			if r.Status == fsm.StatusActive && !r.Stopped && r.Spec.Replicas != fsm.ReplicasAll {
				on[r.node] = append(on[r.node], r.Deployment)
			}
		}
		for _, from := range s.Nodes {
			if from.ID == to.ID || !s.Schedulable(from) {
				continue
			}
			if m := s.bestMove(from, to, on[from.ID], on[to.ID]); m.gain > 0 {
				moves = append(moves, m)
			}
		}
	}
	slices.SortStableFunc(moves, func(a, b move) int { return cmp.Compare(b.gain, a.gain) })
	for _, m := range moves {
		out = append(out, m.workloads)
	}
	return out
}

// bestMove returns the best move of an application that has the workloads here on from, and there on to.
func (s *Scheduler) bestMove(from, to *fsm.Node, here, there []*fsm.Deployment) move {
	source, target := s.current().loads[from.ID], s.current().loads[to.ID]
	var absent []*fsm.Deployment // of the services that to does not run
	for _, w := range here {
		count := func(all []*fsm.Deployment) int {
			return len(slices.DeleteFunc(slices.Clone(all), func(o *fsm.Deployment) bool { return o.Service != w.Service }))
		}
		if count(here) > count(there)+1 && s.mayLeave(w, from) && !w.Serves(to.ID) && unfit(to, target, w) == "" {
			return move{[]*fsm.Deployment{w}, gainSpread}
		}
		if count(there) == 0 {
			absent = append(absent, w)
		}
	}
	stays := slices.ContainsFunc(here, func(w *fsm.Deployment) bool { return !s.mayLeave(w, from) })
	if len(absent) == 0 || stays || unfit(to, target, absent...) != "" || !s.hasRoom(to, absent...) {
		return move{}
	}
	// A container that has not been scanned is no reason to move others to it.
	if slices.ContainsFunc(there, func(w *fsm.Deployment) bool { return !movable(w) || s.Hosts[to.ID].Databases[w.ID] != "" }) {
		return move{absent, gainTogether}
	}
	// The margin keeps a small difference in capacity from causing a move that only swaps the loads.
	margin := load{}.with(absent...).share(from) / 2
	return move{absent, source.share(from) - margin - target.with(absent...).share(to)}
}

// mayLeave reports whether a running workload is movable, and its container on the node holds no data.
func (s *Scheduler) mayLeave(w *fsm.Deployment, on *fsm.Node) bool {
	return movable(w) && !s.Hosts[on.ID].MayHoldData(w.ID)
}

// Scanning reports whether a pending scan may still allow a move to the node.
func (s *Scheduler) Scanning(to *fsm.Node) bool {
	return slices.ContainsFunc(s.Nodes, func(n *fsm.Node) bool {
		return n.ID != to.ID && s.Schedulable(n) && slices.Contains(slices.Collect(maps.Values(s.Hosts[n.ID].Unscanned)), inventory.ScanPending)
	})
}

// movable reports whether a workload's container can be replaced by one on another node without losing or sharing anything.
func movable(w *fsm.Deployment) bool {
	return !w.Undescribed() && !w.Keeping().HasVolumes() && !w.Spec.Exclusive() && len(w.Spec.HostRights()) == 0 && len(w.Spec.WritableFolders())+len(w.Spec.SharedFiles()) == 0
}
