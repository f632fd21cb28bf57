package project

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/volume"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

func newProjects(a *cli.App) *cobra.Command {
	list := a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) })
		if err != nil {
			return err
		}
		failed := map[string]bool{}
		for _, p := range all {
			if a.JSON || p.Active != "" || p.NextNumber < 2 {
				continue
			}
			newest, err := c.Deployments(ctx, client.Filter{Project: p.Name, Limit: 1})
			if err != nil && errs.CodeOf(err) != errs.NotFound { // NotFound means that the project was deleted in the meantime
				return err
			}
			failed[p.Name] = len(newest.Items) > 0 && newest.Items[0].Status == fsm.StatusFailed
		}
		return cli.PrintList(a, all, []string{"project", "health", "active?", "deployments?", "domains", "changed?"}, func(p fsm.Project) []string {
			created := max(p.NextNumber, 1) - 1
			health := cli.OrDash(string(p.Health.Status))
			if failed[p.Name] {
				health = "failed"
			}
			if p.Maintenance != nil {
				health += ", maintenance"
			}
			return []string{p.Name, health, cli.OrDash(p.Active), strconv.FormatUint(created, 10), cli.OrDash(strings.Join(p.Domains, " ")), cli.Age(p.UpdatedAt)}
		})
	})
	c := cli.Group("projects", "Manage projects", list,
		&cobra.Command{Use: "list", Short: "List the projects", Args: cobra.NoArgs, RunE: list},
		newProjectCreate(a), newProjectDomains(a), newProjectDelete(a), newProjectRestore(a))
	return c
}

func newProjectCreate(a *cli.App) *cobra.Command {
	var domains []string
	var metadata map[string]string
	c := &cobra.Command{
		Use: "create <name>", Short: "Create a project", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			created, err := c.CreateProject(ctx, api.ProjectCreate{Name: args[0], Domains: domains, Metadata: metadata})
			if err != nil {
				return err
			}
			return a.Result(created, "created project %s\n  next: kontiki deploy ./site --project %s", created.Name, created.Name)
		}),
	}
	c.Flags().StringSliceVar(&domains, "domain", nil, "custom domain for the project, in addition to <name>.<base domain>; repeatable")
	c.Flags().StringToStringVar(&metadata, "metadata", nil, "custom `key=value` metadata to store with the project; repeatable")
	return c
}

type projectDeleteCmd struct {
	app *cli.App
	yes bool
}

func newProjectDelete(a *cli.App) *cobra.Command {
	p := &projectDeleteCmd{app: a}
	c := &cobra.Command{
		Use: "delete <name>", Short: "Delete a project and all its deployments", Args: cobra.ExactArgs(1),
		Long: `Deletes a project with its deployments and snapshots. Its volumes are kept in the trash for 7 days, together with their
last snapshot and its variables; see kontiki volume trash. A new project with the same name starts with empty volumes and no variables.`,
		RunE: a.WithClient(p.run),
	}
	cli.AddYesFlag(c, &p.yes)
	return c
}

func (p *projectDeleteCmd) run(ctx context.Context, c *client.Client, args []string) error {
	name := args[0]
	project, err := c.Project(ctx, name)
	if err != nil {
		return err
	}
	plan, err := volume.PlanProjectDelete(ctx, c, project)
	if err != nil {
		return err
	}
	for _, line := range plantext.ProjectDelete(project, plan) {
		p.app.Say("%s %s", line.Mark, line.Text)
	}
	if err := p.app.Confirm(p.yes, fmt.Sprintf("Delete project %s?", name)); err != nil {
		return err
	}
	if p.yes { // nobody has reviewed the plan
		plan.Digest = ""
	}
	if err := c.DeleteProjectAsPlanned(ctx, name, plan.Digest); err != nil {
		return err
	}
	if p.app.JSON {
		return p.app.PrintJSON(map[string]string{"deleted": name})
	}
	p.app.Say("deleted project %s", name)
	switch {
	case len(plan.Items) == 0 || plan.Permanent:
	case plan.Limited:
		p.app.Say("  to restore its volumes, ask an operator of the whole cluster to run: kontiki volume trash restore --project %s", name)
	default:
		p.app.Say("  to restore its volumes: kontiki volume trash restore --project %s", name)
	}
	return nil
}
