package deploy

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

type scaleCmd struct {
	app    *cli.App
	dryRun bool
	detach bool
}

func newScale(a *cli.App) *cobra.Command {
	s := &scaleCmd{app: a}
	c := &cobra.Command{
		Use: "scale <project> [service=]<replicas>...", Short: "Set the number of replicas of services", Args: cobra.MinimumNArgs(2),
		Long: `Adds or removes replicas by creating a new deployment. Nothing is pulled or built, no migration runs, and other services keep running.
You can omit the service name if the project has only one service. Scaling to 0 stops a service, and scaling a stopped service starts it.

Later deployments and rollbacks keep the replica count. It is overridden if kontiki.yaml or a flag sets "replicas", or if the compose file specifies more than one replica.`,
		Example: "  kontiki scale shop web=3 worker=2\n  kontiki scale hello 2",
		RunE:    func(c *cobra.Command, args []string) error { return s.run(c.Context(), args[0], args[1:]) },
	}
	c.Flags().BoolVar(&s.dryRun, "dry-run", false, "print the plan and change nothing")
	c.Flags().BoolVar(&s.detach, "detach", false, "do not wait for the deployment")
	return c
}

// parseScale parses arguments such as web=3 or 3. It returns the services that are scaled to 0 separately.
func parseScale(args []string) (updates []fsm.ServiceUpdate, stop []string, err error) {
	var seen []string
	for _, arg := range args {
		name, count, named := strings.Cut(arg, "=")
		if !named {
			name, count = "", arg
		}
		n, err := fsm.ParseReplicas(count)
		switch {
		case named && name == "", err != nil && count != "0":
			return nil, nil, cli.Usage("use a service name and a number from 0 to 1000, such as web=3", "invalid argument %q", arg)
		case slices.Contains(seen, name):
			return nil, nil, cli.Usage("specify each service once", "argument %q names a service that was already specified", arg)
		case count == "0":
			stop = append(stop, name)
		default:
			updates = append(updates, fsm.ServiceUpdate{Name: name, Replicas: &n})
		}
		seen = append(seen, name)
	}
	return updates, stop, nil
}

func (s *scaleCmd) run(ctx context.Context, project string, args []string) error {
	updates, stop, err := parseScale(args)
	if err != nil {
		return err
	}
	c, err := s.app.Client()
	if err != nil {
		return err
	}
	// Request a plan first, so that all arguments are validated before any service is stopped.
	plan, err := c.PlanUpdateServices(ctx, project, api.UpdateServices{Services: slices.Concat(updates, fsm.NamedServices(stop))})
	if err != nil {
		return err
	}
	for _, name := range stop {
		plan.Changes = append(plan.Changes, api.PlanChange{Action: api.PlanRemove, Kind: api.ChangeService, Name: name, Message: "stop " + serviceOrProject(name, project)})
	}
	if len(stop) > 0 {
		warnOfDataOutsideVolumes(ctx, s.app, c, project)
	}
	if err := s.showPlan(plan); err != nil || s.dryRun {
		return err
	}
	if len(stop) > 0 {
		p, err := c.Stop(ctx, project, stop...)
		if err != nil {
			return err
		}
		if len(updates) == 0 {
			partial := slices.Contains(stop, "") && !p.Stopped()
			return (&stopCmd{app: s.app, detach: s.detach, onlyApplication: partial}).finish(ctx, c, p, slices.DeleteFunc(stop, func(name string) bool { return name == "" }))
		}
	}
	return operate(ctx, s.app, s.detach, func(c *client.Client) (api.QueuedDeployment, error) {
		created, err := c.UpdateServices(ctx, project, api.UpdateServices{Services: updates})
		created.Warnings = nil // already printed with the plan
		return created, err
	})
}

func serviceOrProject(service, project string) string {
	if service == "" {
		return "project " + project
	}
	return "service " + service
}

func (s *scaleCmd) showPlan(plan api.Plan) error {
	switch {
	case s.app.JSON && (s.dryRun || !s.detach): // with --detach, the deployment is the only JSON document
		return s.app.PrintJSON(map[string]any{"plan": plan})
	case len(plan.Changes) > 0:
		return printPlan(s.app, planLines(plan.Project, plantext.OperationSteps(plan)), s.dryRun)
	case s.dryRun:
		return printPlan(s.app, "No changes.\n", true)
	}
	return nil
}
