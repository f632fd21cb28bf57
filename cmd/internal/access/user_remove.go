package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

type userRemoveCmd struct {
	app *cli.App
	yes bool
}

func newUserRemove(a *cli.App) *cobra.Command {
	u := &userRemoveCmd{app: a}
	c := &cobra.Command{
		Use: "remove <user>", Short: "Remove a user and revoke their sessions and tokens", Args: cobra.ExactArgs(1),
		Long: `Removes a user, and revokes their sessions and personal tokens. Service tokens that they created stay valid. With single sign-on,
remove the user at the provider too: otherwise their next sign-in creates the user again.`,
		RunE: func(c *cobra.Command, args []string) error { return u.run(c.Context(), args[0]) },
	}
	cli.AddYesFlag(c, &u.yes)
	return c
}

func (u *userRemoveCmd) run(ctx context.Context, name string) error {
	if err := u.app.Confirm(u.yes, "Remove "+name+" and revoke all their sessions and tokens?"); err != nil {
		return err
	}
	c, err := u.app.Client()
	if err != nil {
		return err
	}
	if err := c.RemoveUser(ctx, name); err != nil {
		return err
	}
	return u.app.Result(map[string]string{"removed": name}, "removed %s", name)
}
