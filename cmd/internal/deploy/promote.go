package deploy

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/plantext"
)

type promoteCmd struct {
	app    *cli.App
	in     api.Promotion
	yes    bool
	detach bool
	dryRun bool
}

func newPromote(a *cli.App) *cobra.Command {
	p := &promoteCmd{app: a}
	c := &cobra.Command{
		Use: "promote <from> <to>", Short: "Deploy one project's live deployment to another project", Args: cobra.ExactArgs(2),
		Long: `Deploys the source that one project runs, such as staging, to another project. The target keeps its variables, domains, volumes and
settings; the source's kontiki.yaml is applied again for the target's environment, and the target's migrations run.

An image is reused if its build inputs match. Otherwise the same source is built again, and the plan says why. It requires the deployer role on
both projects. Output and exit codes are those of kontiki deploy.`,
		Example: "  kontiki promote shop-staging shop\n  kontiki promote shop-staging shop --deployment 12 --dry-run",
		RunE:    a.WithClient(p.run),
	}
	f := c.Flags()
	f.StringVar(&p.in.Deployment, "deployment", "", "`number` or ID of the deployment to promote (default: the live one)")
	f.StringVar(&p.in.Environment, "environment", "", "use this environment's overrides from kontiki.yaml (default: the target's current environment)")
	f.BoolVar(&p.in.ReplaceEnvironment, "replace-environment", false, "replace the target's live deployment even if it is of another environment")
	f.BoolVar(&p.dryRun, "dry-run", false, "print the plan and change nothing")
	f.BoolVar(&p.detach, "detach", false, "do not wait for the deployment to finish")
	cli.AddYesFlag(c, &p.yes)
	return c
}

func (p *promoteCmd) run(ctx context.Context, c *client.Client, args []string) error {
	to := args[1]
	from, number, numbered := strings.Cut(args[0], "#")
	if numbered && (number == "" || p.in.Deployment != "") {
		return cli.Usage("name one deployment, such as shop-staging#12", "invalid deployment %q", args[0])
	} else if numbered {
		p.in.Deployment = number
	}
	if p.in.From = from; !cli.IsPathSegment(to) {
		return cli.InvalidNameError("the target project", to, "kontiki promote shop-staging shop")
	}
	plan, err := c.PlanPromotion(ctx, to, p.in)
	switch {
	case err != nil:
	case p.app.JSON && (p.dryRun || !p.detach): // with --detach, the deployment is the only JSON document
		err = p.app.PrintJSON(map[string]api.PromotionPlan{"plan": plan})
	default:
		err = printPlan(p.app, planLines(to, plantext.Promotion(plan, p.in.From)), p.dryRun)
	}
	if err != nil || p.dryRun {
		return err
	}
	p.in.Deployment = plan.From.ID // not one that has gone live since the plan
	fetch := func() (api.Plan, error) {
		now, err := c.PlanPromotion(ctx, to, p.in)
		return now.Plan, err
	}
	if err := confirmPlan(p.app, p.yes, fmt.Sprintf("Promote %s to %s?", p.in.From, to), plan.Plan, fetch); err != nil {
		return err
	}
	created, err := c.Promote(ctx, to, p.in)
	if err != nil {
		return err
	}
	if p.detach {
		return queued(p.app, created)
	}
	return Follow(ctx, p.app, c, created)
}
