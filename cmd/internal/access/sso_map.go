package access

import (
	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newSSOMap(a *cli.App) *cobra.Command {
	var roles roleFlags
	c := &cobra.Command{
		Use: "map <group>", Short: "Set the roles of a group", Args: cobra.ExactArgs(1),
		Long: `Sets the roles of the members of one of the provider's groups. The name is case-sensitive. A user gets the roles of all their groups.

A changed mapping applies immediately. A new mapping applies to each user from their next sign-in.`,
		Example: `  kontiki sso map platform --role admin
  kontiki sso map shop-team --role viewer --role deployer:shop,docs`,
		RunE: func(c *cobra.Command, args []string) error {
			grants, err := roles.grants()
			if err != nil {
				return err
			}
			return changeSSO(c.Context(), a, api.SSOSet{Groups: []fsm.SSOGroup{{Name: args[0], Grants: grants}}})
		},
	}
	roles.add(c)
	return c
}

func newSSOUnmap(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "unmap <group>", Short: "Remove the roles of a group", Args: cobra.ExactArgs(1),
		Long: "Removes a group's roles immediately. Members who have no other mapped group are signed out.",
		RunE: func(c *cobra.Command, args []string) error {
			return changeSSO(c.Context(), a, api.SSOSet{Groups: []fsm.SSOGroup{{Name: args[0], Grants: []fsm.Grant{}}}})
		},
	}
}
