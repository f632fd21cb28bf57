package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

type userAddCmd struct {
	app   *cli.App
	roles roleFlags
}

func newUserAdd(a *cli.App) *cobra.Command {
	u := &userAddCmd{app: a}
	c := &cobra.Command{
		Use: "add <user>", Short: "Add a user and print a one-time link to set a password", Args: cobra.ExactArgs(1),
		Example: `  kontiki user add ann --role admin
  kontiki user add otto --role deployer --project shop
  kontiki user add vera --role viewer --role deployer:shop,docs`,
		RunE: func(c *cobra.Command, args []string) error { return u.run(c.Context(), args[0]) },
	}
	u.roles.add(c)
	return c
}

func (u *userAddCmd) run(ctx context.Context, name string) error {
	grants, err := u.roles.grants()
	if err != nil {
		return err
	}
	c, err := u.app.Client()
	if err != nil {
		return err
	}
	created, err := c.AddUser(ctx, api.UserAdd{Name: name, Grants: grants})
	if err != nil {
		return err
	}
	return showInvite(u.app, created)
}
