package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newUserInvite(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "invite <user>", Short: "Print a new one-time link to set a password", Args: cobra.ExactArgs(1),
		Long: `Prints a one-time link that lets the user set a new password. The current password stays valid until then. Earlier links are revoked.`,
		RunE: func(c *cobra.Command, args []string) error { return runUserInvite(c.Context(), a, args[0]) },
	}
}

func runUserInvite(ctx context.Context, a *cli.App, name string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	created, err := c.InviteUser(ctx, name)
	if err != nil {
		return err
	}
	return showInvite(a, created)
}
