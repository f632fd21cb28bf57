package httpapi

import (
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/internal/reconcile/impact"
)

// nodeImpact predicts what would happen if the node failed now. It changes nothing.
func (s *server) nodeImpact(c *call) error {
	state, err := s.view(c)
	if err != nil {
		return err
	}
	id := c.Param("id")
	if state.Node(id) == nil {
		return notFound("node", id)
	}
	seen, err := s.clusterView(c.Request.Context(), state)
	if err != nil {
		return err
	}
	out := impact.Predict(impact.Cluster{State: state, Peers: seen.Group.Peers, Hosts: hostsOf(seen.Leader), Now: seen.Now}, id)
	out.Volumes = slices.DeleteFunc(s.visibleVolumes(c, state), func(v api.Volume) bool { return v.Node != id || v.Lost() })
	for _, plan := range state.PlanFailovers(id) {
		if slices.ContainsFunc(out.Volumes, func(v api.Volume) bool { return v.Project == plan.Project }) {
			for _, warning := range plan.Warnings() {
				out.Warnings = append(out.Warnings, "project "+plan.Project+": "+warning)
			}
		}
	}
	return c.reply(http.StatusOK, out)
}
