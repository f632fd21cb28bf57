package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

const (
	stopPoll     = 200 * time.Millisecond // interval at which stop checks whether the containers have exited
	quietPolls   = 15                     // checks before stop says what it is waiting for
	alertTimeout = 3 * time.Second
)

type stopCmd struct {
	onlyApplication bool // the project's only service was stopped, but not its attached databases
	app             *cli.App
	yes             bool
	detach          bool
}

func newStop(a *cli.App) *cobra.Command {
	s := &stopCmd{app: a}
	c := &cobra.Command{
		Use: "stop <project> [service]...", Short: "Stop a project or some of its services", Args: cobra.MinimumNArgs(1),
		Long: `Stops services after their in-flight requests have finished. New requests get status 503. Volumes are kept, previews keep running,
and no alert is raised.

If you stop individual services, they stay stopped until you run "kontiki start", even if you deploy again. If you stop the whole project,
"kontiki deploy" and "kontiki rollback" also start it again, but git pushes are ignored.

You can also name jobs. A stopped job starts no runs until you run "kontiki start". The command waits for its current run to finish.`,
		Example: "  kontiki stop shop\n  kontiki stop shop worker --yes",
		RunE:    a.WithClient(s.run),
	}
	cli.AddYesFlag(c, &s.yes)
	c.Flags().BoolVar(&s.detach, "detach", false, "do not wait for the containers to exit")
	return c
}

func (s *stopCmd) run(ctx context.Context, c *client.Client, args []string) error {
	project, services := args[0], args[1:]
	warnOfDataOutsideVolumes(ctx, s.app, c, project)
	if err := s.app.ConfirmOnTerminal(s.yes, fmt.Sprintf("Stop %s?", describeServices(project, services))); err != nil {
		return err
	}
	p, err := c.Stop(ctx, project, services...)
	if err != nil {
		return err
	}
	return s.finish(ctx, c, p, services)
}

// warnOfDataOutsideVolumes precedes a stop, which removes the containers.
func warnOfDataOutsideVolumes(ctx context.Context, a *cli.App, c *client.Client, project string) {
	ctx, cancel := context.WithTimeout(ctx, alertTimeout)
	defer cancel()
	health, _ := c.MonitoringHealth(ctx) // a stop must work without it
	for _, alert := range health.Alerts {
		if alert.Project == project && alert.Kind == api.AlertDatabaseOutsideVolume {
			a.Warn(alert.Message + "; " + alert.Hint)
		}
	}
}

func describeServices(project string, services []string) string {
	if len(services) == 0 {
		return "project " + project
	}
	return strings.Join(services, ", ") + " in project " + project
}

// finish waits for a committed stop, unless detach is set, and prints the result.
func (s *stopCmd) finish(ctx context.Context, c *client.Client, p fsm.Project, services []string) error {
	result := "Stopping"
	if !s.detach {
		if err := s.wait(ctx, c, p.Active); err != nil {
			return err
		}
		if err := s.waitForJobs(ctx, c, p.Name, services); err != nil {
			return err
		}
		result = "Stopped"
	}
	what := describeServices(p.Name, services)
	if s.onlyApplication {
		what = "the application of " + what + "; its databases and jobs keep running"
	}
	return s.app.Result(p, "%s %s\n  next: kontiki start %s", result, what, strings.Join(append([]string{p.Name}, services...), " "))
}

// wait waits until the stopped containers of a deployment have exited on all reachable nodes.
func (s *stopCmd) wait(ctx context.Context, c *client.Client, id string) error {
	for polls := 0; ; polls++ {
		d, err := c.Deployment(ctx, id)
		if err != nil {
			return err
		}
		peers, err := c.Peers(ctx)
		if err != nil {
			return err
		}
		nodes := api.StoppingOn(d)
		if !slices.ContainsFunc(peers.Items, func(n api.Peer) bool {
			return !n.State.Unreachable() && slices.Contains(nodes, n.ID)
		}) {
			for _, node := range nodes {
				s.app.Notice("warning: node %s is unreachable; its containers will stop when it reconnects", node)
			}
			return nil
		}
		if polls == quietPolls {
			s.app.Say("waiting for requests to finish and containers to exit on %s", strings.Join(nodes, ", "))
		}
		if polls > 0 && polls%quietPolls == 0 {
			if err := checkStopFailures(ctx, c, d.Project, nodes); err != nil {
				return err
			}
		}
		if err := backoff.For(ctx, stopPoll); err != nil {
			return err
		}
	}
}

// checkStopFailures returns an error if one of the nodes keeps failing to stop a container of the project, for example because its
// engine is down.
func checkStopFailures(ctx context.Context, c *client.Client, project string, nodes []string) error {
	const attempts = 3
	pending, _ := c.Repairs(ctx, client.RepairFilter{Project: project, State: fsm.StepPending, Kind: fsm.RepairRetire}) // after an error, keep waiting
	for _, r := range pending.Items {
		if r.Attempt > attempts && slices.Contains(nodes, r.Node) {
			return errs.New(errs.Conflict, "node %s cannot stop the containers, which may still be running: %s", r.Node, r.Message).
				WithHint("fix the cause on that node, which keeps retrying. To follow it, run: kontiki repairs")
		}
	}
	return nil
}

// waitForJobs waits until the stopped jobs among names have no run in progress.
func (s *stopCmd) waitForJobs(ctx context.Context, c *client.Client, project string, names []string) error {
	for announced := ""; len(names) > 0; {
		jobs, err := c.Jobs(ctx, project)
		i := slices.IndexFunc(jobs.Items, func(j api.Job) bool {
			return j.Stopped && slices.Contains(names, j.Name) && slices.ContainsFunc(j.Runs, func(r fsm.JobRun) bool { return !r.Finished() })
		})
		if err != nil || i < 0 {
			return err
		}
		if job := jobs.Items[i].Name; job != announced {
			announced = job
			s.app.Say("waiting for job %s to finish; to cancel the run: kontiki jobs cancel %s %[1]s", job, project)
		}
		if err := backoff.For(ctx, stopPoll); err != nil {
			return err
		}
	}
	return nil
}
