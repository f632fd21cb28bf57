package project

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func newJobs(a *cli.App) *cobra.Command {
	history := &cobra.Command{
		Use: "history <project> <job>", Short: "List the recent runs of a job", Args: cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error { return showJobHistory(c.Context(), a, args) },
	}
	logs := &cobra.Command{
		Use: "logs <project> <job> [run]", Short: "Show the output of a run, by default the latest", Args: cobra.RangeArgs(2, 3),
		RunE: func(c *cobra.Command, args []string) error { return showJobLogs(c.Context(), a, args) },
	}
	cancel := &cobra.Command{
		Use: "cancel <project> <job> [run]", Short: "Cancel a run, by default the current one", Args: cobra.RangeArgs(2, 3),
		RunE: func(c *cobra.Command, args []string) error { return cancelJobRun(c.Context(), a, args) },
	}
	c := cli.Group("jobs <project>", "List, run and inspect scheduled jobs", a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
		project := args[0]
		jobs, err := c.Jobs(ctx, project)
		if err != nil {
			return err
		}
		if len(jobs.Items) == 0 && !a.JSON {
			a.Say("Project %s has no jobs. Declare them under the \"jobs\" key in the compose file or in kontiki.yaml.", project)
			return nil
		}
		return cli.PrintList(a, jobs.Items, []string{"job", "schedule", "next run", "last run", "last success?"}, func(j api.Job) []string {
			schedules, next, last := []string{"manual"}, dateTime(j.NextRun), "-"
			for i, s := range j.Schedules {
				schedules = append(schedules[:i], s.String())
			}
			if j.Stopped {
				next = "stopped"
			} else if j.Suspended {
				next = "suspended"
			}
			if len(j.Runs) > 0 {
				last = fmt.Sprintf("%s, %s", j.Runs[0].Status, cli.Age(max(j.Runs[0].CreatedAt, j.Runs[0].StartedAt, j.Runs[0].FinishedAt)))
			}
			return []string{j.Name, strings.Join(schedules, "; "), next, last, cli.Age(j.LastSuccess)}
		})
	}),
		newJobsRun(a), history, logs, cancel)
	c.Args = cobra.ExactArgs(1)
	c.Long = `Lists the jobs of a project's live deployment, with the next scheduled time and the last run of each. Jobs are declared under the "jobs" key in
the compose file or in kontiki.yaml.`
	c.Example = "  kontiki jobs shop\n  kontiki jobs run shop cleanup\n  kontiki jobs logs shop cleanup"
	return c
}

// dateTime formats t in the local time zone, or returns "-" for the zero time.
func dateTime(t fsm.Time) string {
	if t == 0 {
		return "-"
	}
	return t.Std().Local().Format("2006-01-02 15:04:05 MST")
}

// getJob returns the job that args name.
func getJob(ctx context.Context, a *cli.App, args []string) (*client.Client, api.Job, error) {
	c, err := a.Client()
	if err != nil {
		return nil, api.Job{}, err
	}
	job, err := c.Job(ctx, args[0], args[1])
	return c, job, err
}

func showJobHistory(ctx context.Context, a *cli.App, args []string) error {
	_, job, err := getJob(ctx, a, args)
	if err != nil {
		return err
	}
	if len(job.Runs) == 0 && !a.JSON {
		a.Say("Job %s has not run yet.", job.Name)
		return nil
	}
	return cli.PrintList(a, job.Runs, []string{"run", "status", "scheduled", "started?", "duration", "node?", "details"}, func(r fsm.JobRun) []string {
		scheduled, duration := dateTime(r.ScheduledAt), "-"
		if r.ScheduledAt == 0 {
			scheduled = "manual"
		}
		if r.StartedAt != 0 && r.Finished() {
			duration = runDuration(r).String()
		}
		return []string{strconv.FormatUint(r.Number, 10), string(r.Status), scheduled, cli.Age(r.StartedAt), duration, cli.OrDash(r.Node), cli.OrDash(runDetails(r))}
	})
}

func runDuration(r fsm.JobRun) time.Duration {
	return fsm.Millis(max(0, r.FinishedAt-r.StartedAt)).Std().Round(100 * time.Millisecond)
}

// runDetails explains a run's status.
func runDetails(r fsm.JobRun) string {
	var parts []string
	if r.Count > 1 {
		parts = append(parts, fmt.Sprintf("%d times", r.Count))
	}
	if r.RetryOf != 0 {
		parts = append(parts, fmt.Sprintf("retry of run %d", r.RetryOf))
	}
	switch {
	case r.Message != "":
		parts = append(parts, r.Message)
	case r.Cancelling:
		parts = append(parts, "stopping")
	case r.Status == fsm.JobPending && r.Node == "":
		parts = append(parts, "waiting for an earlier run, an available node, or a step that kontiki status shows")
	}
	return strings.Join(parts, ": ")
}

// selectRun returns the run whose number is in args. If args is empty, it returns the newest run for which usual
// returns true. none is the error text if no run matches, such as "has not run yet".
func selectRun(job api.Job, args []string, none string, usual func(fsm.JobRun) bool) (fsm.JobRun, error) {
	if len(args) > 0 {
		number, err := strconv.ParseUint(strings.TrimPrefix(args[0], "#"), 10, 64)
		if err != nil {
			return fsm.JobRun{}, cli.Usage("use a run number from kontiki jobs history", "invalid run %q", args[0])
		}
		none, usual = "has no run "+args[0], func(r fsm.JobRun) bool { return r.Number == number }
	}
	for _, r := range job.Runs {
		if usual(r) {
			return r, nil
		}
	}
	return fsm.JobRun{}, errs.New(errs.NotFound, "job %s %s", job.Name, none).WithHint("list its runs with: kontiki jobs history %s %s", job.Project, job.Name)
}

func showJobLogs(ctx context.Context, a *cli.App, args []string) error {
	c, job, err := getJob(ctx, a, args)
	if err != nil {
		return err
	}
	run, err := selectRun(job, args[2:], "has not run yet", func(r fsm.JobRun) bool { return r.Node != "" && r.Status != fsm.JobPending })
	if err != nil {
		return err
	}
	if run.Message != "" {
		defer a.Notice("Run %d %s: %s", run.Number, run.Status, cli.Visible(run.Message))
	}
	return (&logsCmd{app: a, keep: -1}).existing(ctx, c, job.Project, &client.LogFilter{Run: run.ID})
}

func cancelJobRun(ctx context.Context, a *cli.App, args []string) error {
	c, job, err := getJob(ctx, a, args)
	if err != nil {
		return err
	}
	run, err := selectRun(job, args[2:], "is not running", func(r fsm.JobRun) bool { return r.Status == fsm.JobRunning || r.NodeLost })
	if err != nil && len(args) == 2 {
		run, err = selectRun(job, nil, "is not running", func(r fsm.JobRun) bool { return !r.Finished() })
	}
	if err != nil {
		return err
	}
	if job, err = c.CancelJobRun(ctx, job.Project, job.Name, run.Number); err != nil {
		return err
	}
	return a.Result(job, "Cancelled run %d of job %s.", run.Number, job.Name)
}
