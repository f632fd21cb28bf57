package access

import (
	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

func newUserAdd(a *cli.App) *cobra.Command {
	var roles roleFlags
	c := &cobra.Command{
		Use: "add <user>", Short: "Add a user and print a one-time link to set a password", Args: cobra.ExactArgs(1),
		Example: `  kontiki user add ann --role admin
  kontiki user add otto --role deployer --project shop
  kontiki user add vera --role viewer --role deployer:shop,docs`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, name := cmd.Context(), args[0]
			grants, err := roles.grants()
			if err != nil {
				return err
			}
			c, err := a.Client()
			if err != nil {
				return err
			}
			created, err := c.AddUser(ctx, api.UserAdd{Name: name, Grants: grants})
			if err != nil {
				return err
			}
			return showInvite(a, created)
		},
	}
	roles.add(c)
	return c
}
