package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newUserResetTOTP(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "reset-totp <user>", Short: "Reset a user's two-factor authentication", Args: cobra.ExactArgs(1),
		Long: `Disables two-factor authentication for a user who has lost both their authenticator app and their recovery codes, and signs out their sessions. They can then sign in with their password alone.`,
		RunE: func(c *cobra.Command, args []string) error { return runUserResetTOTP(c.Context(), a, args[0]) },
	}
}

func runUserResetTOTP(ctx context.Context, a *cli.App, name string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	if err := c.ResetTOTP(ctx, name); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(map[string]string{"reset": name})
	}
	a.Say("Two-factor authentication is disabled for %s.", name)
	return nil
}
