package project

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/backoff"
)

type jobsRunCmd struct {
	app    *cli.App
	detach bool
}

func newJobsRun(a *cli.App) *cobra.Command {
	r := &jobsRunCmd{app: a}
	c := &cobra.Command{
		Use: "run <project> <job>", Short: "Run a job now", Args: cobra.ExactArgs(2),
		Long: `Starts a run of a job, shows its output, and waits for it and for any retries. The exit code is 0 if the job succeeded. Interrupting the
command does not stop the run; use kontiki jobs cancel.`,
		Example: "  kontiki jobs run shop cleanup",
		RunE:    func(c *cobra.Command, args []string) error { return r.run(c.Context(), args[0], args[1]) },
	}
	c.Flags().BoolVarP(&r.detach, "detach", "d", false, "start the job and do not wait for it to finish")
	return c
}

func (r *jobsRunCmd) run(ctx context.Context, project, job string) error {
	a := r.app
	c, err := a.Client()
	if err != nil {
		return err
	}
	run, err := c.RunJob(ctx, project, job)
	if err != nil {
		return err
	}
	if !a.JSON {
		a.Say("Started run %d of job %s.", run.Number, job)
	}
	if !r.detach {
		if run, err = r.follow(ctx, c, project, job, run); ctx.Err() != nil {
			return cli.StoppedWaiting("job").WithHint("to stop it: kontiki jobs cancel %s %s", project, job)
		} else if err != nil {
			return err
		}
	}
	if a.JSON {
		if err := a.PrintJSON(run); err != nil {
			return err
		}
	}
	switch {
	case r.detach:
	case run.Status != fsm.JobSucceeded:
		return errs.New(errs.Unhealthy, "run %d of job %s %s", run.Number, job, describeResult(run)).WithHint("view the job's history with kontiki jobs history %s %s", project, job)
	case !a.JSON:
		a.Say("Run %d succeeded in %s.", run.Number, runDuration(run))
	}
	return nil
}

// describeResult says how a run that did not succeed has ended.
func describeResult(run fsm.JobRun) string {
	switch run.Status {
	case fsm.JobCancelled:
		return "was cancelled"
	case fsm.JobUnknown:
		return "has an unknown result: " + run.Message
	}
	return "failed: " + run.Message
}

// follow prints the output of a run and of its retries, and returns the last attempt once it has finished.
func (r *jobsRunCmd) follow(ctx context.Context, c *client.Client, project, name string, run fsm.JobRun) (fsm.JobRun, error) {
	logs, filter := &logsCmd{app: r.app, keep: -1}, client.LogFilter{Run: run.ID}
	for failures := 0; ; {
		job, err := c.Job(ctx, project, name)
		if err != nil {
			return run, err
		}
		i := slices.IndexFunc(job.Runs, func(o fsm.JobRun) bool { return o.ID == run.ID })
		if i < 0 {
			return run, errs.New(errs.NotFound, "run %d of job %s is no longer in the history", run.Number, name)
		}
		if run = job.Runs[i]; run.Container != "" && !r.app.JSON {
			silent, err := logs.printAvailable(ctx, c, project, &filter)
			if err != nil {
				return run, err
			}
			if why := silent[run.Node]; why != "" && run.Finished() {
				if failures++; failures < 3 {
					continue
				}
				r.app.Notice("The output may be incomplete: cannot read the logs of node %s: %s", run.Node, cli.Visible(why))
			}
		}
		if i := slices.IndexFunc(job.Runs, func(o fsm.JobRun) bool { return o.RetryOf == run.Number }); i >= 0 && run.Status != fsm.JobSucceeded {
			r.app.Notice("Run %d %s. Retrying as run %d.", run.Number, cli.Visible(describeResult(run)), job.Runs[i].Number)
			run, filter = job.Runs[i], client.LogFilter{Run: job.Runs[i].ID}
		} else if run.Finished() {
			return run, nil
		}
		if err := backoff.For(ctx, 250*time.Millisecond); err != nil {
			return run, err
		}
	}
}
