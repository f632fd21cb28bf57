package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newSSODisable(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "disable", Short: "Disable single sign-on", Args: cobra.NoArgs,
		Long: "Deletes the provider's settings and the group mappings. The provider's users are signed out and lose their roles, but stay listed.",
		RunE: func(c *cobra.Command, _ []string) error { return runSSODisable(c.Context(), a, yes) },
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

func runSSODisable(ctx context.Context, a *cli.App, yes bool) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	if err := a.Confirm(yes, "Delete the single sign-on configuration and sign out the provider's users?"); err != nil {
		return err
	}
	if err := c.DisableSSO(ctx); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(map[string]bool{"enabled": false})
	}
	a.Say("disabled single sign-on")
	return nil
}
