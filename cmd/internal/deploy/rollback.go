package deploy

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type rollbackCmd struct {
	app      *cli.App
	to       uint64
	yes      bool
	detach   bool
	stateful bool
	keep     bool
	replace  bool
	dryRun   bool
}

func newRollback(a *cli.App) *cobra.Command {
	r := &rollbackCmd{app: a}
	c := &cobra.Command{
		Use: "rollback <project | deployment>", Short: "Roll back to an earlier deployment", Args: cobra.ExactArgs(1),
		Long: `Redeploys an earlier deployment with the same content and settings. Nothing is pulled or built. The project's domains do not change.

For a project, it rolls back to the previously live deployment, or to the one given with --to. You can also specify a deployment ID, including that of a
preview. As an exception, a preview with Compose or Procfile services is deployed again from its source.

The earlier deployment gets the variables that it had, and the plan warns of each value that it restores. With --keep-variables it gets the
current ones; Compose and Procfile services are then declared again from their source, without running migrations.

The current deployment stays live until the rollback completes, and you can roll back to it later. Repeating the command
does that, so use --to in a script that may be retried. Standard output contains only the URL
(or the deployment ID, with --detach).`,
		Example: "  kontiki rollback hello\n  kontiki rollback hello --to 12",
		RunE:    a.WithClient(r.run),
	}
	c.Flags().Uint64Var(&r.to, "to", 0, "number of the deployment to roll back to")
	cli.AddYesFlag(c, &r.yes)
	c.Flags().BoolVar(&r.stateful, "confirm-stateful", false, "allow changing the image of services that have data, such as databases")
	c.Flags().BoolVar(&r.keep, "keep-variables", false, "use the current variables instead of those of the earlier deployment")
	c.Flags().BoolVar(&r.replace, "replace-environment", false, "promote a preview even if it has the variables or volumes of another environment")
	c.Flags().BoolVar(&r.dryRun, "dry-run", false, "print the plan and change nothing")
	c.Flags().BoolVar(&r.detach, "detach", false, "do not wait for the deployment")
	return c
}

func (r *rollbackCmd) run(ctx context.Context, c *client.Client, args []string) error {
	plan, err := r.plan(ctx, c, args[0])
	if err != nil {
		return err
	}
	if err := r.showPlan(plan); err != nil {
		return err
	}
	if r.dryRun && len(plan.Stateful) > 0 && !r.stateful {
		return errs.New(errs.Conflict, "the rollback would change the image of %s, and the older image may not be able to read the current data", strings.Join(plan.Stateful, ", ")).
			WithHint("back up the data, then add --confirm-stateful")
	}
	if r.dryRun {
		return nil
	}
	in := api.Rollback{Deployment: plan.Target.ID, ConfirmStateful: r.stateful, KeepVariables: r.keep, ReplaceEnvironment: r.replace}
	created, err := confirmRedeploy(ctx, r.app, c, r.yes, fmt.Sprintf("Roll back project %s?", plan.Project), plan.Project, in, plan.Digest)
	if err != nil {
		return err
	}
	if r.detach {
		return queued(r.app, created)
	}
	return Follow(ctx, r.app, c, created)
}

// plan fetches the rollback plan. If no target is specified, the cluster chooses it.
func (r *rollbackCmd) plan(ctx context.Context, c *client.Client, name string) (api.RollbackPlan, error) {
	if !r.dryRun {
		ctx = client.WithConsistentReads(ctx) // a node that has missed the last deployment would go back by two
	}
	if !fsm.ValidID(name) {
		number := ""
		if r.to != 0 {
			number = strconv.FormatUint(r.to, 10)
		}
		return c.RollbackPlanWith(ctx, name, api.Rollback{Deployment: number, KeepVariables: r.keep, ReplaceEnvironment: r.replace})
	}
	if r.to != 0 {
		return api.RollbackPlan{}, cli.Usage("specify a project name instead of the deployment ID, or omit --to", "--to cannot be combined with a deployment ID")
	}
	d, err := c.Deployment(ctx, name)
	if err != nil {
		return api.RollbackPlan{}, err
	}
	return c.RollbackPlanWith(ctx, d.Project, api.Rollback{Deployment: d.ID, KeepVariables: r.keep, ReplaceEnvironment: r.replace})
}

func (r *rollbackCmd) showPlan(plan api.RollbackPlan) error {
	if r.app.JSON && (r.dryRun || !r.detach) { // as in deploy: with --detach, the deployment is the only JSON document
		return r.app.PrintJSON(map[string]any{"plan": plan.Plan, "target": plan.Target.ID})
	}
	return printPlan(r.app, renderRollback(plan), r.dryRun)
}
