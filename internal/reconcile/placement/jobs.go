package placement

import (
	"slices"

	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// JobNode returns a node for a job's pending run if none of the nodes of its workload can run it, or if it would be
// retried on the node where it has just failed. Otherwise it returns "".
func (s *Scheduler) JobNode(j *fsm.Job) string {
	r, w := j.Unfinished(), s.State.Deployment(j.Deployment)
	if r == nil || r.Status != fsm.JobPending || w == nil || !s.State.Has(feature.LeaderPlacement) {
		return ""
	}
	runs := func(n *fsm.Node) bool { return s.Hosts[n.ID].Engine == "" && s.State.JobNode(j, n.ID) == n.ID }
	usual := func(n *fsm.Node) bool { return n.ID == r.Node || w.Serves(n.ID) || slices.Contains(w.Targets, n.ID) }
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *fsm.Node) bool { return !runs(n) })
	failedHere := func(o fsm.JobRun) bool { return o.Number == r.RetryOf && o.Status == fsm.JobFailed && o.Node == r.Node }
	if slices.ContainsFunc(j.Runs, failedHere) && !fixed(w) {
		nodes = slices.DeleteFunc(nodes, func(n *fsm.Node) bool { return n.ID == r.Node })
	} else if slices.ContainsFunc(nodes, usual) {
		return ""
	}
	if len(nodes) == 0 {
		return ""
	}
	s.application(w).rank([]*fsm.Deployment{w}, nodes)
	Rank(nodes, Prefer(usual)) // they have the image
	return nodes[0].ID
}
