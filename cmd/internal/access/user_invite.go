package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newUserInvite(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "invite <user>", Short: "Print a new one-time link to set a password", Args: cobra.ExactArgs(1),
		Long: `Prints a one-time link that lets the user set a new password. The current password stays valid until then. Earlier links are revoked.`,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			created, err := c.InviteUser(ctx, args[0])
			if err != nil {
				return err
			}
			return showInvite(a, created)
		}),
	}
}
