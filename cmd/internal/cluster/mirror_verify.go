package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newMirrorVerify(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "verify", Short: "Verify the PostgreSQL mirror against the cluster's state and correct it", Args: cobra.NoArgs,
		Long: `Compares the entire PostgreSQL mirror with the cluster's state now, instead of waiting for the leader's background check. Rows for objects that still exist are
corrected. Modified history rows are reported but cannot be corrected, because the cluster no longer stores the original values.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			found, err := c.VerifyMirror(ctx)
			if err != nil {
				return err
			}
			return a.Result(found, "%s", findings(found))
		}),
	}
}
