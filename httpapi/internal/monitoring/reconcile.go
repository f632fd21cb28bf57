package monitoring

import (
	"cmp"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/httpapi/internal/rest"
)

// Reconcile makes the leader run a full reconciliation pass now.
func (s *Handlers) Reconcile(c *rest.Call) error {
	if s.Monitor == nil {
		return rest.NotConfigured("reconciler")
	}
	dry, err := c.Query.Flag("dry_run")
	if err != nil {
		return err
	}
	defer c.TakeLong()()
	pass, err := s.Monitor.Trigger(c.Request.Context(), dry)
	if err != nil {
		return err
	}
	if pass.Commands == nil {
		pass.Commands = []api.PlannedCommand{}
	}
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, pass)
}

func (s *Handlers) ListStuck(c *rest.Call) error {
	if s.Monitor == nil {
		return rest.NotConfigured("leader monitor")
	}
	if _, err := c.View(); err != nil {
		return err
	}
	found, err := s.Monitor.Stuck(c.Request.Context())
	if err != nil {
		return err
	}
	out := api.StuckDeployments{Items: []api.StuckDeployment{}} // encode as [], not as null
	for _, d := range found {
		if c.CanView(d.Project) {
			out.Items = append(out.Items, d)
		}
	}
	slices.SortFunc(out.Items, func(a, b api.StuckDeployment) int {
		return cmp.Or(cmp.Compare(b.Idle, a.Idle), cmp.Compare(a.Deployment, b.Deployment))
	})
	return c.Reply(http.StatusOK, out)
}
