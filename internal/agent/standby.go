package agent

import (
	"context"
	"slices"

	"kontiki/fsm"
)

// fetchImage puts a live deployment's image on this node's engine, so that a replacement replica can start quickly. The
// image is removed with the deployment, in the same way as the image of a replica.
func (a *Agent) fetchImage(ctx context.Context, r *fsm.Repair, log *stepLog, report *fsm.RepairReport) error {
	unlock, err := a.locks.Shared(ctx, r.Project, nil)
	if err != nil {
		return err
	}
	defer unlock()
	d := a.cfg.Replica.State().Deployment(r.Deployment) // read under the lock, because a removal may have run first
	if d == nil || d.Status != fsm.StatusActive || !d.IsImage() || !a.hasEngine() {
		report.Message = "no longer needed"
		return nil
	}
	held, err := a.ensureImage(ctx, d, log)
	if err != nil {
		return err
	}
	for _, h := range held {
		report.Digests = append(report.Digests, h.Digest)
	}
	return a.claim(ctx, d, *d.Artifact.Image)
}

// placementObsolete reports whether a failover or rebalancing repair should be abandoned: it has already failed on this node,
// and another replica is reachable. Retrying it indefinitely would keep this node from being drained.
func (a *Agent) placementObsolete(r *fsm.Repair, d *fsm.Deployment) bool {
	s := a.cfg.Replica.State()
	self := s.Node(a.cfg.Node)
	rebalanced := r.Reason == fsm.ReasonRebalance && self != nil && self.RebalanceIndex == 0 // until then, the leader would order it again
	if r.Reason != fsm.ReasonFailover && !rebalanced || r.Attempt == 1 || d.Serves(a.cfg.Node) {
		return false
	}
	return slices.ContainsFunc(s.Siblings(d), func(w *fsm.Deployment) bool {
		return slices.ContainsFunc(w.Instances, func(i fsm.Instance) bool {
			n := s.Node(i.Node)
			return n != nil && n.State == fsm.NodeReady
		})
	})
}

// endsForDrain reports whether a place or restart repair should be abandoned so that this node can be drained: it has
// already failed, the workload has no data here, and another schedulable node serves it. The leader then retires the replica.
func (a *Agent) endsForDrain(r *fsm.Repair, d *fsm.Deployment) bool {
	s := a.cfg.Replica.State()
	if self := s.Node(a.cfg.Node); self == nil || self.Drain == "" || r.Attempt == 1 || d.MayHaveData() {
		return false
	}
	return slices.ContainsFunc(d.Instances, func(i fsm.Instance) bool {
		n := s.Node(i.Node)
		return n != nil && n.TakesWork() && i.Status != fsm.HealthUnhealthy
	})
}
