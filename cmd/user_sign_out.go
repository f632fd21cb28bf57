package cmd

import (
	"context"

	"github.com/spf13/cobra"
)

func newUserSignOut(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "sign-out <user>", Short: "Sign a user out of all sessions", Args: cobra.ExactArgs(1),
		Long: "Ends all of a user's sessions immediately, on all nodes. The password and API tokens stay valid.",
		RunE: func(c *cobra.Command, args []string) error { return runUserSignOut(c.Context(), a, args[0]) },
	}
}

func runUserSignOut(ctx context.Context, a *app, name string) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	if err := c.SignOutUser(ctx, name); err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]string{"signed_out": name})
	}
	a.say("%s is signed out everywhere", name)
	return nil
}
