//go:build bench

package bench

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// A job's start is the time at which the engine records its first line of output.
func TestBenchJobStart(t *testing.T) {
	const runs = 10
	c := harness.StartCluster(t, 3, withDefaults(3))
	c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "one"), api.Spec{Health: harness.QuickHealthCheck(),
		Jobs: []fsm.JobSpec{{Name: "tick", Command: []string{"say", "started"}, Schedules: []fsm.JobSchedule{{Cron: "*/4 * * * * *", Concurrency: fsm.ConcurrencyQueue}}}}}), fsm.StatusActive)
	time.Sleep((runs + 2) * 4 * time.Second)
	all := c.Client(t)
	job, err := all.Job(t.Context(), "shop", "tick")
	if job.Runs = slices.DeleteFunc(job.Runs, func(r fsm.JobRun) bool { return r.Status != fsm.JobSucceeded }); err != nil || len(job.Runs) < runs {
		t.Fatalf("the successful runs are %+v: %v", job.Runs, err)
	}
	var delays, claims []time.Duration
	for _, r := range job.Runs[:runs] {
		logs, err := all.ProjectLogs(t.Context(), "shop", client.LogFilter{Run: r.ID})
		if err != nil || len(logs.Lines) != 1 {
			t.Fatalf("the output of run %d is %+v: %v", r.Number, logs, err)
		}
		delays, claims = append(delays, fsm.Millis(logs.Lines[0].At-r.ScheduledAt).Std()), append(claims, fsm.Millis(r.StartedAt-r.ScheduledAt).Std())
	}
	slices.Sort(delays)
	slices.Sort(claims)
	header("From a job's scheduled time to its first output, load "+load(), "median", "worst", "until created", "target")
	row(delays[runs/2], delays[runs-1], claims[runs/2], time.Second)
	atMost(t, "the worst delay", delays[runs-1], time.Second)
}

// The cost of idle jobs is the leader's CPU time with them, minus its time with the same projects without jobs.
func TestBenchIdleJobs(t *testing.T) {
	const projects, each, period = 20, 50, 30 * time.Second
	c := harness.StartCluster(t, 3, withDefaults(3))
	image := harness.AppImage(t, "one")
	measure := func(jobs []fsm.JobSpec) float64 {
		for i := range projects {
			c.AwaitStatus(t, c.DeployImage(t, fmt.Sprint("shop", i), image, api.Spec{Health: harness.QuickHealthCheck(), Jobs: jobs}), fsm.StatusActive)
		}
		time.Sleep(15 * time.Second) // let the replaced containers stop
		pid := c.Leader(t).Cmd.Process.Pid
		before, began := cpuTime(t, pid), time.Now()
		time.Sleep(period)
		return 100 * float64(cpuTime(t, pid)-before) / float64(time.Since(began))
	}
	var jobs []fsm.JobSpec
	for i := range each {
		cron := fmt.Sprintf("%d %d * * *", i, time.Now().UTC().Add(12*time.Hour).Hour())
		jobs = append(jobs, fsm.JobSpec{Name: fmt.Sprint("job", i), Command: []string{"check"}, Schedules: []fsm.JobSchedule{{Cron: cron, Timezone: "Europe/London"}}})
	}
	without, with := measure(nil), measure(jobs)
	header(fmt.Sprintf("CPU of the leader with %d idle jobs", projects*each), "without", "with", "cost", "target")
	row(fmt.Sprintf("%.1f %%", without), fmt.Sprintf("%.1f %%", with), fmt.Sprintf("%.1f %%", with-without), "1.0 %")
	if with-without >= 1 {
		t.Errorf("idle jobs take %.1f %% of a core, the target is 1 %%", with-without)
	}
}
