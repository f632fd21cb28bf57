package deploy

import (
	"cmp"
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
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return runPreviews(ctx, a, c, cmp.Or(args...))
		}),
	}
}

func runPreviews(ctx context.Context, a *cli.App, c *client.Client, project string) error {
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
