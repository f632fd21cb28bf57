package plantext

import "kontiki/api"

// NodeRemoval returns the warnings about data that does not move with the replicas of a removed node.
func NodeRemoval(plan api.DrainPlan) []Line {
	var b lines
	if plan.Unchecked {
		b.add(Warning, "node %s has not reported recently, so its containers cannot be checked for data outside volumes, which would be lost", plan.Node)
	}
	for _, m := range plan.Moves {
		if m.Unmanaged && m.StaysWith == "" {
			b.add(Warning, "project %s restarts on another node, which must have the data of its host path or driver volume", m.Project)
		}
		if m.Databases != "" {
			b.add(Warning, "project %s loses its data outside volumes: %s. Save it first with kontiki cp", m.Project, m.Databases)
		}
	}
	return b
}
