package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

type deploymentsCmd struct {
	app     *cli.App
	filter  client.Filter
	limit   int
	missing string          // why older deployments cannot be shown
	past    map[string]bool // IDs of deployments that exist only in the mirror
}

func newDeployments(a *cli.App) *cobra.Command {
	d := &deploymentsCmd{app: a, past: map[string]bool{}}
	c := &cobra.Command{
		Use: "deployments [project]", Short: "List deployments, newest first", Args: cobra.MaximumNArgs(1),
		Long: `Lists deployments, newest first. The cluster keeps the latest 100 of each project. Older ones are read from the PostgreSQL mirror, if there
is one, and marked "past".`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				d.filter.Project = args[0]
			}
			return d.run(c.Context())
		},
	}
	c.Flags().StringVar(&d.filter.Project, "project", "", "filter by project")
	c.Flags().StringVar((*string)(&d.filter.Status), "status", "", "filter by status: queued, running, active, superseded, preview, failed or cancelled")
	c.Flags().StringVar((*string)(&d.filter.Phase), "phase", "", "filter by phase")
	c.Flags().IntVar(&d.limit, "limit", 20, "maximum number of deployments; 0 for all")
	return c
}

func (d *deploymentsCmd) run(ctx context.Context) error {
	if d.limit < 0 {
		return cli.Usage("specify 0 for all, or a positive number", "invalid --limit %d", d.limit)
	}
	c, err := d.app.Client()
	if err != nil {
		return err
	}
	found, err := cli.ListAll(d.limit, func(l client.List) (api.Page[fsm.Deployment], error) {
		d.filter.List = l
		page, err := c.Deployments(ctx, d.filter)
		d.note(page.History)
		return page, err
	})
	if err != nil {
		return err
	}
	var nodes []api.Peer
	if !d.app.JSON && slices.ContainsFunc(found, replicasDiffer) {
		nodes = FetchNodes(ctx, c)
	}
	head := []string{"deployment", "project", "number", "status", "phase?", "progress?", "nodes?", "created"}
	err = cli.PrintList(d.app, found, head, func(o fsm.Deployment) []string {
		return []string{o.ID, o.Project, fmt.Sprint(o.Number), d.status(o), string(o.Phase), fmt.Sprintf("%d %%", o.PhaseProgress), Serving(o, nodes), cli.Age(o.CreatedAt)}
	})
	if err == nil && d.missing != "" && len(found) != d.limit {
		d.app.Say("older deployments are not shown: %s", d.missing)
	}
	return err
}

// note records which deployments in a page came from the mirror, and why any are missing.
func (d *deploymentsCmd) note(h *api.History) {
	if h == nil {
		return
	}
	for _, id := range h.Items {
		d.past[id] = true
	}
	d.missing = h.Reason
}

func (d *deploymentsCmd) status(o fsm.Deployment) string {
	if d.past[o.ID] {
		return string(o.Status) + ", past"
	}
	if o.OnDemand() {
		return string(o.Status) + ", on-demand"
	}
	return string(o.Status)
}
