package fsm

import "kontiki/internal/base/feature"

// ReasonFailover is the reason of a placement that replaces unreachable replicas; see FailsOver.
const ReasonFailover = "no replica is reachable"

// ReasonRebalance is the reason of a placement that moves a replica to a node that has returned; see Node.RebalanceIndex.
const ReasonRebalance = "rebalancing after the node returned"

// FailsOver reports whether a replacement replica of d is started as soon as none of its replicas is reachable, without
// waiting for their nodes to be declared lost. An unreachable replica may still be running, so failover applies only where
// two copies are harmless: to a live site or web service that has no data or host access, and whose old and new containers
// already run side by side during a deployment. Failover requires Level8. d may be nil.
func (s *State) FailsOver(d *Deployment) bool {
	if d == nil || d.Status != StatusActive || d.Stopped || d.IsParent() || d.OneShot || !s.Has(feature.Failover) || !d.Listens() {
		return false
	}
	if !d.IsImage() {
		return true
	}
	if d.IsChild() {
		if m := s.memberOf(d); m == nil || len(m.Routes) == 0 {
			return false
		}
	}
	if d.Undescribed() { // the image's VOLUME paths are unknown, so it may hold data
		return false
	}
	return !d.Keeping().HasVolumes() && !d.Spec.Exclusive() && len(d.Spec.HostRights()) == 0
}

// memberOf returns the service that a child deployment runs, or nil.
func (s *State) memberOf(d *Deployment) *Member {
	if owner := s.Owner(d); owner != nil {
		return owner.Member(d.Service)
	}
	return nil
}

// Siblings returns the deployments that run the replicas of d's service, including d.
func (s *State) Siblings(d *Deployment) []*Deployment {
	all := []*Deployment{d}
	if m := s.memberOf(d); d.IsChild() && m != nil {
		for _, id := range m.Children() {
			if w := s.Deployment(id); w != nil && id != d.ID {
				all = append(all, w)
			}
		}
	}
	return all
}
