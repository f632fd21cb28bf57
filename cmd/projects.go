package cmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

func newProjects(a *app) *cobra.Command {
	list := func(c *cobra.Command, _ []string) error { return runProjects(c.Context(), a) }
	c := group("projects", "Manage projects", list,
		&cobra.Command{Use: "list", Short: "List the projects", Args: cobra.NoArgs, RunE: list},
		newProjectCreate(a), newProjectDomains(a), newProjectDelete(a), newProjectRestore(a))
	return c
}

func runProjects(ctx context.Context, a *app) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	all, err := listAll(0, func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(ctx, l) })
	if err != nil {
		return err
	}
	failed := map[string]bool{}
	for _, p := range all {
		if a.json || p.Active != "" || p.NextNumber < 2 {
			continue
		}
		newest, err := c.Deployments(ctx, client.Filter{Project: p.Name, List: client.List{Limit: 1}})
		if err != nil && errs.CodeOf(err) != errs.NotFound { // NotFound means that the project was deleted in the meantime
			return err
		}
		failed[p.Name] = len(newest.Items) > 0 && newest.Items[0].Status == fsm.StatusFailed
	}
	return printList(a, all, []string{"project", "health", "active?", "deployments?", "domains", "changed?"}, func(p fsm.Project) []string {
		created := max(p.NextNumber, 1) - 1
		health := orDash(string(p.Health.Status))
		if failed[p.Name] {
			health = "failed"
		}
		if p.Maintenance != nil {
			health += ", maintenance"
		}
		return []string{p.Name, health, orDash(p.Active), strconv.FormatUint(created, 10), orDash(strings.Join(p.Domains, " ")), age(p.UpdatedAt)}
	})
}

type projectCreateCmd struct {
	app      *app
	domains  []string
	metadata map[string]string
}

func newProjectCreate(a *app) *cobra.Command {
	p := &projectCreateCmd{app: a}
	c := &cobra.Command{
		Use: "create <name>", Short: "Create a project", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0]) },
	}
	c.Flags().StringSliceVar(&p.domains, "domain", nil, "custom domain for the project, in addition to <name>.<base domain>; repeatable")
	c.Flags().StringToStringVar(&p.metadata, "metadata", nil, "custom `key=value` metadata to store with the project; repeatable")
	return c
}

func (p *projectCreateCmd) run(ctx context.Context, name string) error {
	c, err := p.app.client()
	if err != nil {
		return err
	}
	created, err := c.CreateProject(ctx, api.ProjectCreate{Name: name, Domains: p.domains, Metadata: p.metadata})
	if err != nil {
		return err
	}
	if p.app.json {
		return p.app.printJSON(created)
	}
	p.app.say("created project %s\n  next: kontiki deploy ./site --project %s", created.Name, created.Name)
	return nil
}

type projectDeleteCmd struct {
	app *app
	yes bool
}

func newProjectDelete(a *app) *cobra.Command {
	p := &projectDeleteCmd{app: a}
	c := &cobra.Command{
		Use: "delete <name>", Short: "Delete a project and all its deployments", Args: cobra.ExactArgs(1),
		Long: `Deletes a project with its deployments and snapshots. Its volumes are kept in the trash for 7 days, together with its
variables; see kontiki volume trash. A new project with the same name starts with empty volumes and no variables.`,
		RunE: func(c *cobra.Command, args []string) error { return p.run(c.Context(), args[0]) },
	}
	c.Flags().BoolVar(&p.yes, "yes", false, "skip the confirmation prompt")
	return c
}

func (p *projectDeleteCmd) run(ctx context.Context, name string) error {
	c, err := p.app.client()
	if err != nil {
		return err
	}
	project, err := c.Project(ctx, name)
	if err != nil {
		return err
	}
	what := "no live deployment"
	if project.Active != "" {
		what = "currently live"
	}
	plan, err := planProjectDelete(ctx, c, project)
	if err != nil {
		return err
	}
	p.app.say("- delete project %s (%s) and all its deployments", name, what)
	p.app.showDeletePlan(plan)
	if project.PreviewsEnabled() {
		p.app.say("- delete its pull request previews and their volumes")
	}
	if project.LastSnapshot > 0 {
		p.app.say("- delete all snapshots of the project's volumes")
	}
	if err := p.app.confirm(p.yes, fmt.Sprintf("Permanently delete project %s?", name)); err != nil {
		return err
	}
	if err := c.DeleteProject(ctx, name); err != nil {
		return err
	}
	if p.app.json {
		return p.app.printJSON(map[string]string{"deleted": name})
	}
	p.app.say("deleted project %s", name)
	if len(plan.Items) > 0 && !plan.Permanent {
		p.app.say("  to restore its volumes: kontiki volume trash restore --project %s\n  this requires the operator role on the whole cluster", name)
	}
	return nil
}
