package deploy

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
)

type envApplyCmd struct {
	dryRun bool
	app    *cli.App
	yes    bool
	detach bool
}

func newEnvApply(a *cli.App) *cobra.Command {
	e := &envApplyCmd{app: a}
	c := &cobra.Command{
		Use: "apply <project>", Short: "Redeploy the live deployment with the current variables", Args: cobra.ExactArgs(1),
		Long: `Redeploys the live deployment with the project's current variables. A stopped project must be started first, unless a restore from
the trash brought back variables: then this command starts it.

A project with Compose or Procfile services is deployed again from the same source, so images may be pulled or built, and migrations run.
For any other project, nothing is pulled or built, and no migration runs.

On a terminal the command asks for confirmation if its plan removes something.

Standard output contains only the URL (or the deployment ID, with --detach).`,
		Example: "  kontiki env set app LOG_LEVEL=debug\n  kontiki env apply app",
		RunE:    a.WithClient(e.run),
	}
	cli.AddYesFlag(c, &e.yes)
	c.Flags().BoolVar(&e.dryRun, "dry-run", false, "print the plan and change nothing")
	c.Flags().BoolVar(&e.detach, "detach", false, "do not wait for the deployment")
	return c
}

func (e *envApplyCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project := args[0]
	planning := ctx
	if !e.dryRun {
		planning = client.WithConsistentReads(ctx)
	}
	plan, err := c.ApplyEnvPlan(planning, project)
	switch {
	case e.dryRun && err != nil:
		return err
	case e.dryRun && e.app.JSON:
		return e.app.PrintJSON(map[string]api.Plan{"plan": plan.Plan})
	case e.dryRun:
		return printPlan(e.app, renderRollback(plan), true)
	case err == nil:
		e.app.Say("%s", strings.TrimSuffix(renderRollback(plan), "\n"))
	case errs.From(err).Field != "variables":
		// Older nodes reject the "variables" field in a plan request. Continue without a plan in that case.
		return err
	}
	removes := slices.ContainsFunc(plan.Changes, func(change api.PlanChange) bool { return change.Action == api.PlanRemove })
	created, err := confirmRedeploy(ctx, e.app, c, e.yes || !removes, "Apply the variables to project "+project+"?", project, api.Rollback{Variables: true}, plan.Digest)
	if err != nil {
		return err
	}
	if e.detach {
		return queued(e.app, created)
	}
	return Follow(ctx, e.app, c, created)
}
