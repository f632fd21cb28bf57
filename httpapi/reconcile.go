package httpapi

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
)

// trigger makes the leader run a full reconciliation pass now.
func (s *server) trigger(c *call) error {
	if s.Monitor == nil {
		return notConfigured("reconciler")
	}
	dry, err := c.query.flag("dry_run")
	if err != nil {
		return err
	}
	defer c.takeLong()()
	pass, err := s.Monitor.Trigger(c.Request.Context(), dry)
	if err != nil {
		return err
	}
	if pass.Commands == nil {
		pass.Commands = []api.PlannedCommand{}
	}
	s.stamp(c, s.Replica.State().Index)
	return c.reply(http.StatusOK, pass)
}

func (s *server) stuck(c *call) error {
	if s.Monitor == nil {
		return notConfigured("leader monitor")
	}
	if _, err := s.view(c); err != nil {
		return err
	}
	found, err := s.Monitor.Stuck(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.StuckDeployments{Items: []api.StuckDeployment{}} // encode as [], not as null
	for _, d := range found {
		if c.canView(d.Project) {
			out.Items = append(out.Items, d)
		}
	}
	slices.SortFunc(out.Items, func(a, b api.StuckDeployment) int {
		return cmp.Or(cmp.Compare(b.Idle, a.Idle), cmp.Compare(a.Deployment, b.Deployment))
	})
	return c.reply(http.StatusOK, out)
}
