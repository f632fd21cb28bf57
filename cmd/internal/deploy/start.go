package deploy

import (
	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

func newStart(a *cli.App) *cobra.Command {
	var detach bool
	c := &cobra.Command{
		Use: "start <project> [service]...", Short: "Start a stopped project or some of its services", Args: cobra.MinimumNArgs(1),
		Long: `Starts stopped services in dependency order. This creates a deployment with the same images, variables and volumes. If the deployment
fails, the services stay stopped. A job that you name, or every stopped job if you name nothing, resumes its schedule at once.
After a restore from the trash that brought back variables, use "kontiki env apply" instead. To run a node, use "kontiki server".`,
		Example: "  kontiki start shop\n  kontiki start shop worker",
		RunE: func(c *cobra.Command, args []string) error {
			return operate(c.Context(), a, detach, func(cl *client.Client) (api.QueuedDeployment, error) {
				queued, err := cl.Start(c.Context(), args[0], args[1:]...)
				if err != nil {
					return queued, err
				}
				if env, err := cl.Env(c.Context(), args[0]); err == nil && env.Pending() { // not every token can list variables
					a.Warn("the changed variables are not applied by a start; to use them, deploy, or afterwards run kontiki env apply " + args[0])
				}
				return queued, nil
			})
		},
	}
	c.Flags().BoolVar(&detach, "detach", false, "do not wait for the deployment")
	return c
}
