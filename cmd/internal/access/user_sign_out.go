package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newUserSignOut(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "sign-out <user>", Short: "Sign a user out of all sessions", Args: cobra.ExactArgs(1),
		Long: "Ends all of a user's sessions immediately, on all nodes. The password and API tokens stay valid.",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			name := args[0]
			if err := c.SignOutUser(ctx, name); err != nil {
				return err
			}
			return a.Result(map[string]string{"signed_out": name}, "%s is signed out everywhere", name)
		}),
	}
}
