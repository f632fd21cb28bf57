package deploy

import (
	"context"
	"slices"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

// confirmPlan asks for confirmation on a terminal. After a prompt it fetches the plan again, and fails if the deployment would
// now affect something that the user has not seen.
func confirmPlan(a *cli.App, yes bool, question string, shown api.Plan, fetch func() (api.Plan, error)) error {
	if err := a.ConfirmOnTerminal(yes, question); err != nil || !a.AsksOnTerminal(yes) || shown.Preview { // a preview replaces nothing
		return err
	}
	now, err := fetch()
	if err != nil {
		return err
	}
	seen := effects(shown)
	if slices.ContainsFunc(effects(now), func(effect string) bool { return !slices.Contains(seen, effect) }) {
		return planChanged(shown.Project)
	}
	return nil
}

// effects identifies the deployments that a plan supersedes, and its changes. It omits the placement, which varies with the load.
func effects(plan api.Plan) (all []string) {
	if plan.CreateProject {
		all = append(all, "create")
	}
	if plan.Replaces != nil {
		all = append(all, plan.Replaces.ID)
	}
	for _, d := range slices.Concat(plan.Waits, plan.Cancels) {
		all = append(all, d.ID)
	}
	for _, change := range plan.Changes {
		all = append(all, change.Message)
	}
	return all
}

// confirmRedeploy asks for confirmation on a terminal, and sends the request. After a prompt, the cluster refuses it if the plan has changed.
func confirmRedeploy(ctx context.Context, a *cli.App, c *client.Client, yes bool, question, project string, in api.Rollback, digest string) (fsm.Deployment, error) {
	if err := a.ConfirmOnTerminal(yes, question); err != nil {
		return fsm.Deployment{}, err
	}
	if a.AsksOnTerminal(yes) {
		in.PlanDigest = digest
	}
	created, err := c.RollbackWith(ctx, project, in)
	if err != nil && errs.From(err).Field == "plan_digest" {
		err = planChanged(project)
	}
	return created, err
}

func planChanged(project string) error {
	return errs.New(errs.Conflict, "project %q has changed since the plan was shown; nothing was deployed", project).
		WithHint("run the command again to review the new plan")
}
