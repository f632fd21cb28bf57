package node

import (
	"context"
	"slices"
	"time"

	"kontiki/internal/network"
	"kontiki/inventory"
)

// addOutages adds to a report what health checks cannot see: replicas whose requests keep failing, and services that
// they cannot reach.
func (n *Node) addOutages(r *inventory.Report) {
	if n.proxy == nil {
		return
	}
	s, now := n.fsm.State(), time.Now()
	for i := range r.Holdings {
		h := &r.Holdings[i]
		h.FailingRequests = n.proxy.Failures.Cause(h.Project, h.Deployment, now)
		if d := s.Deployment(h.Deployment); d != nil && r.Network != nil {
			h.UnreachableService = network.UnreachableService(s, d, r.Network.Unreachable)
		}
	}
}

// unreachablePeers returns the sorted nodes whose cluster port this node keeps failing to reach.
func (n *Node) unreachablePeers(ctx context.Context) []string {
	ids := n.traffic.UnreachablePeers(ctx)
	if leader := n.readiness.UnreachableLeader(); leader != "" {
		ids = append(ids, leader)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
