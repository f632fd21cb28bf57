package deploy

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newRestart(a *cli.App) *cobra.Command {
	var detach bool
	c := &cobra.Command{
		Use: "restart <project> [service]...", Short: "Restart a project or some of its services", Args: cobra.MinimumNArgs(1),
		Long: `Creates a deployment that replaces the containers of the running services. Nothing is pulled or built, no migration runs,
and changed variables are not applied: use "kontiki env apply" for that.

The old containers serve until the new ones are healthy, so no request fails. A service that cannot share its volumes is stopped
first, and is unavailable until it has started again.`,
		Example: "  kontiki restart shop\n  kontiki restart shop web worker",
		RunE: func(c *cobra.Command, args []string) error {
			return operate(c.Context(), a, detach, func(cl *client.Client) (api.QueuedDeployment, error) {
				return cl.Restart(c.Context(), args[0], args[1:]...)
			})
		},
	}
	c.Flags().BoolVar(&detach, "detach", false, "do not wait for the deployment")
	return c
}

// operate sends a request, such as a restart, that creates a new deployment from the live one. It follows the new
// deployment unless detach is set.
func operate(ctx context.Context, a *cli.App, detach bool, request func(*client.Client) (api.QueuedDeployment, error)) error {
	c, err := a.Client()
	if err != nil {
		return err
	}
	created, err := request(c)
	if err != nil {
		return err
	}
	for _, warning := range created.Warnings {
		a.Warn(warning)
	}
	started := "Started " + cli.Count(created.StartedJobs, "job", "jobs")
	switch {
	case created.StartedJobs > 0 && created.Unchanged:
		return a.Result(map[string]any{"deployment": created.Deployment, "started_jobs": created.StartedJobs}, "%s", started)
	case created.StartedJobs > 0:
		a.Say("%s", started)
	case created.Unchanged:
		return unchanged(a, created.Deployment)
	}
	if detach {
		return queued(a, created.Deployment)
	}
	return Follow(ctx, a, c, created.Deployment)
}

// unchanged prints the result of an operation that had nothing to do.
func unchanged(a *cli.App, live fsm.Deployment) error {
	return a.Result(map[string]any{"deployment": live}, "No changes. Deployment #%d is live.", live.Number)
}
