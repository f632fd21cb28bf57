package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newStuck(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "stuck", Short: "List stuck deployments", Args: cobra.NoArgs,
		Long: `Lists deployments that have reported no progress or heartbeat for too long. The cluster retries them, on another node if that may help, and
fails them after max_attempts. A slow deployment that reports progress is never stuck. To change the limits, use the "stuck", "stuck_phases" and
"max_attempts" settings (see kontiki settings).`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			found, err := c.Stuck(ctx)
			if err != nil {
				return err
			}
			head := []string{"deployment", "project", "phase", "attempt?", "nodes?", "idle", "limit?", "times?"}
			return cli.PrintList(a, found, head, func(d api.StuckDeployment) []string {
				return []string{d.Deployment, d.Project, string(d.Phase), fmt.Sprint(d.Attempt), cli.OrDash(strings.Join(d.Nodes, " ")),
					d.Idle.Std().String(), d.Limit.Std().String(), fmt.Sprint(d.Times)}
			})
		}),
	}
}
