package impact

import (
	"slices"
	"strings"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// whyNotReplaced explains why the deployment's replica on the node has no replacement after the simulation.
func (p *prediction) whyNotReplaced(d *fsm.Deployment) string {
	switch {
	case d.HasVolumes():
		return "its volumes are on " + p.node + p.whyNoFailover(d)
	case !p.quorum.Holds:
		return "nothing is rescheduled without a quorum"
	}
	var obstacles []string
	scheduler := placement.New(p.after, p.Hosts)
	nodes := map[string][]string{} // by obstacle
	for n := range p.after.Nodes() {
		if n.ID == p.node || d.Serves(n.ID) {
			continue
		}
		obstacle := scheduler.Obstacle(d, n)
		if slices.Contains(p.down, n.ID) {
			obstacle = "unreachable"
		}
		if obstacle == "" {
			return "no replacement is scheduled"
		}
		if nodes[obstacle] == nil {
			obstacles = append(obstacles, obstacle)
		}
		nodes[obstacle] = append(nodes[obstacle], n.ID)
	}
	if len(obstacles) == 0 {
		return "all other nodes already run a replica"
	}
	for i, obstacle := range obstacles {
		obstacles[i] = strings.Join(nodes[obstacle], ", ") + ": " + obstacle
	}
	return "no node can run it (" + strings.Join(obstacles, "; ") + ")"
}

// whyNoFailover returns a clause that says why the deployment's automatic failover does not happen, or that a manual one is
// possible. It returns "" if neither applies.
func (p *prediction) whyNoFailover(d *fsm.Deployment) string {
	plan := placement.New(p.after, p.Hosts).PlanFailover(p.after.Project(d.Project), p.node, "", 0)
	if !p.quorum.Holds || d.Preview || !slices.Contains(plan.Services, d.Service) {
		return ""
	}
	switch err := plan.CheckAutomatic(p.after.Lease(p.node).RenewedAt); {
	case err != nil && plan.MaxLoss > 0:
		return "; automatic failover is blocked: " + err.Message
	case plan.Refused == nil:
		return "; you can fail it over to " + plan.To
	}
	return ""
}
