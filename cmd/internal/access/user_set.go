package access

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

type userSetCmd struct {
	app   *cli.App
	roles roleFlags
}

func newUserSet(a *cli.App) *cobra.Command {
	u := &userSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <user>", Short: "Change a user's roles", Args: cobra.ExactArgs(1),
		Long: `Replaces a user's roles. The change applies immediately to existing sessions and tokens.

A project administrator can change roles only in the projects that they administer; the user's other roles are kept.`,
		Example: "  kontiki user set otto --role viewer --role deployer:shop,docs",
		RunE:    func(c *cobra.Command, args []string) error { return u.run(c.Context(), args[0]) },
	}
	u.roles.add(c)
	return c
}

func (u *userSetCmd) run(ctx context.Context, name string) error {
	grants, err := u.roles.grants()
	if err != nil {
		return err
	}
	c, err := u.app.Client()
	if err != nil {
		return err
	}
	created, err := c.SetUser(ctx, name, api.UserSet{Grants: grants})
	if err != nil {
		return err
	}
	return u.app.Result(created, "%s now has the roles: %s", created.Name, grantsText(created.Grants))
}
