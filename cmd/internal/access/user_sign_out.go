package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

func newUserSignOut(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "sign-out <user>", Short: "Sign a user out of all sessions", Args: cobra.ExactArgs(1),
		Long: "Ends all of a user's sessions immediately, on all nodes. The password and API tokens stay valid.",
		RunE: func(c *cobra.Command, args []string) error { return runUserSignOut(c.Context(), a, args[0]) },
	}
}

func runUserSignOut(ctx context.Context, a *cli.App, name string) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	if err := c.SignOutUser(ctx, name); err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(map[string]string{"signed_out": name})
	}
	a.Say("%s is signed out everywhere", name)
	return nil
}
