package project

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
)

type projectDomainsCmd struct {
	app  *cli.App
	none bool
}

func newProjectDomains(a *cli.App) *cobra.Command {
	p := &projectDomainsCmd{app: a}
	c := &cobra.Command{
		Use: "domains <name> [<host>…]", Short: "Show or replace the domains of a project", Args: cobra.MinimumNArgs(1), Hidden: true,
		Long: `Shows the domains of a project, or replaces them with the given hosts. Rollbacks do not change them. A deployment adds the domains in its
configuration. It removes only domains that were in the previous deployment's configuration.`,
		Example: `  kontiki projects domains shop
  kontiki projects domains shop shop.example.org www.example.org
  kontiki projects domains shop --none`,
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0], args[1:]) },
	}
	c.Flags().BoolVar(&p.none, "none", false, "remove all domains from the project")
	return c
}

func (p *projectDomainsCmd) run(ctx context.Context, name string, hosts []string) error {
	if p.none && len(hosts) > 0 {
		return cli.Usage("specify either --none or a list of domains", "--none cannot be combined with hosts")
	}
	c, err := p.app.Client()
	if err != nil {
		return err
	}
	project, err := c.Project(ctx, name)
	if err != nil {
		return err
	}
	domains := project.Domains
	if p.none || len(hosts) > 0 {
		changed, err := c.UpdateProject(ctx, name, api.ProjectUpdate{Domains: &hosts})
		if err != nil {
			return err
		}
		for _, old := range domains {
			if !slices.Contains(changed.Domains, old) {
				p.app.Warn("removed the domain " + old + "; to add a domain and keep the others, use kontiki domains add")
			}
		}
		domains = changed.Domains
	}
	if p.app.JSON {
		return p.app.PrintJSON(map[string][]string{"domains": domains})
	}
	if len(domains) == 0 {
		p.app.Say("project %s has no custom domains", name)
		return nil
	}
	_, err = p.app.Out.Write([]byte(strings.Join(domains, "\n") + "\n"))
	return err
}
