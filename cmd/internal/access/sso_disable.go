package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newSSODisable(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "disable", Short: "Disable single sign-on", Args: cobra.NoArgs,
		Long: "Deletes the provider's settings and the group mappings. The provider's users are signed out and lose their roles, but stay listed.",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			if err := a.Confirm(yes, "Delete the single sign-on configuration and sign out the provider's users?"); err != nil {
				return err
			}
			if err := c.DisableSSO(ctx); err != nil {
				return err
			}
			return a.Result(map[string]bool{"enabled": false}, "disabled single sign-on")
		}),
	}
	cli.AddYesFlag(c, &yes)
	return c
}
