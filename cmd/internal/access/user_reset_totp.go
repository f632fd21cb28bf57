package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newUserResetTOTP(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "reset-totp <user>", Short: "Reset a user's two-factor authentication", Args: cobra.ExactArgs(1),
		Long: `Disables two-factor authentication for a user who has lost both their authenticator app and their recovery codes, and signs out their sessions. They can then sign in with their password alone.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			if err := c.ResetTOTP(ctx, name); err != nil {
				return err
			}
			return a.Result(map[string]string{"reset": name}, "Two-factor authentication is disabled for %s.", name)
		}),
	}
}
