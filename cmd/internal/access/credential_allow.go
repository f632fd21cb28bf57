package access

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

type credentialAllowCmd struct {
	app      *cli.App
	projects []string
	all      bool
}

func newCredentialAllow(a *cli.App) *cobra.Command {
	k := &credentialAllowCmd{app: a}
	c := &cobra.Command{
		Use: "allow <name>", Short: "Set which projects may use a credential", Args: cobra.ExactArgs(1),
		Long: `Sets which projects may use a registry, git or ssh credential. Anyone who can deploy one of these projects can use the credential.
Projects that lose access keep running, but fail if their source or image has to be fetched again.`,
		Example: "  kontiki credential allow hub --project shop --project docs\n  kontiki credential allow hub --all",
		RunE:    func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	c.Flags().StringSliceVarP(&k.projects, "project", "p", nil, "`project` that may use the credential; repeatable")
	c.Flags().BoolVar(&k.all, "all", false, "allow all projects")
	return c
}

func (k *credentialAllowCmd) run(ctx context.Context, name string) error {
	if k.all == (len(k.projects) > 0) {
		return cli.Usage("specify --project or --all", "specify which projects may use credential %s", name)
	}
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	created, err := c.AllowCredential(ctx, name, k.projects)
	if err != nil {
		return err
	}
	if k.app.JSON {
		return k.app.PrintJSON(created)
	}
	who := "every project"
	if len(created.Projects) > 0 {
		who = strings.Join(created.Projects, ", ")
	}
	k.app.Say("credential %s may be used by %s", created.Name, who)
	return nil
}
