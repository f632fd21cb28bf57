package rest

import (
	"context"

	"kontiki/api"
	"kontiki/fsm"
)

// Replication asks the members of replicated databases; see groups.Link.
type Replication interface {
	Status(ctx context.Context, s *fsm.State, g *fsm.DatabaseGroup) api.Replication
	Blocked(ctx context.Context, s *fsm.State, groups []*fsm.DatabaseGroup) api.Replications
	PlanPromotion(ctx context.Context, g *fsm.DatabaseGroup) (fsm.DatabaseAcceptLoss, fsm.WALPosition, error)
}

// BlockedDatabases returns the replicated databases that accept no writes although their stored health says that they do. It checks
// those of one project, or with "" those of all projects that the caller can view. The result is only for display: repairs, rollbacks
// and alerts must not react to the pause of a switchover.
func (c *Call) BlockedDatabases(state *fsm.State, project string) api.Replications {
	all := state.DatabaseGroups()
	if project != "" {
		all = state.DatabaseGroupsOf(project)
	}
	var serving []*fsm.DatabaseGroup
	for g := range all {
		if w, _ := state.GroupWorkloads(g); w != nil && w.Health.Status.Serving() && c.CanView(g.Project) {
			serving = append(serving, g)
		}
	}
	if len(serving) == 0 || c.Replication == nil {
		return nil
	}
	return c.Replication.Blocked(c.Request.Context(), state, serving)
}
