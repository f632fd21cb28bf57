package placement

import (
	"slices"

	"kontiki/fsm"
)

// SpareNodes returns the nodes that could take a new member of the group that w runs, best first. All members have one platform.
func (s *Scheduler) SpareNodes(g *fsm.DatabaseGroup, w *fsm.Deployment) []string {
	primary := s.State.Node(g.PrimaryNode())
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *fsm.Node) bool {
		return g.MemberOn(n.ID) != nil || primary != nil && n.Platform != primary.Platform || !s.Eligible(w, n) || s.Obstacle(w, n) != ""
	})
	return IDs(s.Order(w, nodes, nil))
}
