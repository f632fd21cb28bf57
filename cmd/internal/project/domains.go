package project

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/base/input"
	"kontiki/internal/plantext"
)

func newDomains(a *cli.App) *cobra.Command {
	var yes bool
	list := &cobra.Command{
		Use: "list <project>", Short: "List a project's domains, and check their DNS records", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return showDomains(ctx, a, c, args[0])
		}),
	}
	add := &cobra.Command{
		Use: "add <project> <host>...", Short: "Add domains, and show the DNS records that they need", Args: cobra.MinimumNArgs(2),
		Example: "  kontiki domains add shop shop.example.org www.example.org",
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			if _, err := c.UpdateProject(ctx, args[0], api.ProjectUpdate{AddDomains: args[1:]}); err != nil {
				return err
			}
			a.Say("added %s to project %s", strings.Join(args[1:], ", "), args[0])
			return showDomains(ctx, a, c, args[0])
		}),
	}
	remove := &cobra.Command{
		Use: "remove <project> <host>...", Short: "Remove domains", Args: cobra.MinimumNArgs(2),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			return removeDomains(ctx, a, c, args[0], args[1:], yes)
		}),
	}
	cli.AddYesFlag(remove, &yes)
	c := cli.Group("domains", "Manage a project's custom domains", nil, list, add, remove)
	c.Long = `Manages the custom domains of a project. Deployments and rollbacks keep the domains that you add here. A domain that kontiki.yaml lists
returns with the next deployment if you remove it only here.`
	return c
}

func removeDomains(ctx context.Context, a *cli.App, c *client.Client, project string, hosts []string, yes bool) error {
	p, err := c.Project(ctx, project)
	if err != nil {
		return err
	}
	for _, host := range hosts {
		if !slices.Contains(p.Domains, input.Domain(host)) {
			return errs.New(errs.NotFound, "%q is not a domain of project %q", host, project).WithHint("list them with: kontiki domains list %s", project)
		}
	}
	names := strings.Join(hosts, ", ")
	if err := a.ConfirmOnTerminal(yes, fmt.Sprintf("Stop serving project %s at %s?", project, names)); err != nil {
		return err
	}
	changed, err := c.UpdateProject(ctx, project, api.ProjectUpdate{RemoveDomains: hosts})
	if err != nil {
		return err
	}
	return a.Result(map[string][]string{"domains": append([]string{}, changed.Domains...)}, "removed %s from project %s", names, project)
}

// showDomains prints a table of the domains, followed by advice for those that do not lead to the cluster yet.
func showDomains(ctx context.Context, a *cli.App, c *client.Client, project string) error {
	checks, err := c.CheckDNS(ctx, project)
	if err != nil {
		return err
	}
	if len(checks) == 0 && !a.JSON {
		a.Say("project %s has no custom domains\n  next: kontiki domains add %[1]s shop.example.org", project)
		return nil
	}
	err = cli.PrintList(a, checks, []string{"domain", "dns"}, func(check api.DNSCheck) []string {
		_, label, _ := plantext.DNS(check)
		return []string{check.Domain, label}
	})
	for _, check := range checks {
		if check.Status == api.DNSValid {
			continue
		}
		_, _, advice := plantext.DNS(check)
		a.Say("\n%s: %s", check.Domain, advice)
		for _, r := range check.Records {
			a.Say("  %s  %s  %s", r.Name, r.Type, r.Value)
		}
		if check.Private {
			a.Warn("these addresses are private; if the cluster has public ones, run kontiki settings set public_addresses=…")
		}
	}
	return err
}
