package deploy

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newPreviews(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "previews [project]", Short: "List previews and their URLs", Args: cobra.MaximumNArgs(1),
		Long: `Lists the existing previews (see kontiki deploy --preview) and their URLs. To make one live, run kontiki rollback <deployment>.
For the previews of pull requests, see kontiki pr list.`,
		RunE: func(c *cobra.Command, args []string) error {
			project := ""
			if len(args) > 0 {
				project = args[0]
			}
			return runPreviews(c.Context(), a, project)
		},
	}
}

func runPreviews(ctx context.Context, a *cli.App, project string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	settings, err := c.Settings(ctx)
	if err != nil {
		return err
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return err
	}
	var kept []fsm.Deployment
	for d, err := range c.Every(ctx, client.Filter{Project: project, Status: fsm.StatusPreview}) {
		if err != nil {
			return err
		}
		if !d.Collected {
			kept = append(kept, d)
		}
	}
	return cli.PrintList(a, kept, []string{"deployment", "project?", "number?", "label?", "nodes?", "created?", "url"}, func(d fsm.Deployment) []string {
		url := "" // a worker has no URL
		if d.Listens() {
			url = SiteURL(releaseHost(d, settings), peers.Items)
		}
		return []string{d.ID, d.Project, fmt.Sprint(d.Number), cli.OrDash(d.Source.Label), Serving(d, nil), cli.Age(d.CreatedAt), cli.OrDash(url)}
	})
}
