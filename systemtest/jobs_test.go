package systemtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
)

// awaitRun waits until a job has a run with the given status, and returns the newest such run.
func (c *cluster) awaitRun(t *testing.T, project, name string, status fsm.JobRunStatus) (run fsm.JobRun) {
	t.Helper()
	all := c.client(t)
	await(t, fmt.Sprintf("a run of %s is %s", name, status), time.Minute, func() error {
		job, err := all.Job(t.Context(), project, name)
		i := slices.IndexFunc(job.Runs, func(r fsm.JobRun) bool { return r.Status == status })
		if i < 0 {
			return fmt.Errorf("its runs are %+v: %v", job.Runs, err)
		}
		run = job.Runs[i]
		return nil
	})
	return run
}

// The jobs of a single-container project run on schedule and on request, and a redeploy does not stop them.
func TestJobs(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: machine})
	n, image := c.nodes[0], appImage(t, "one")
	spec := api.Spec{Health: quick(), Env: map[string]string{"TOKEN": "a-secret-value"}, Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, StopGrace: ptr(fsm.Millis(1000)),
		Jobs: []fsm.JobSpec{{Name: "tick", Command: []string{"write", "/data/tick", "tock"}, Schedules: []fsm.JobSchedule{{Cron: "*/2 * * * * *", Timezone: "Nowhere"}}},
			{Name: "leak", Command: []string{"leak", "3", "TOKEN"}}, {Name: "long", Command: []string{"sleep"}}, {Name: "slow", Command: []string{"sleep"}, Timeout: 100}}}
	if _, err := c.client(t).DeploySource(t.Context(), "shop", api.Deploy{Create: true, Image: &fsm.Image{Reference: image}, Spec: spec}); errs.CodeOf(err) != errs.Invalid {
		t.Fatalf("a deployment with an unknown time zone: %v", err)
	}
	spec.Jobs[0].Schedules[0].Timezone = "Asia/Tokyo"
	c.ends(t, c.image(t, "shop", image, spec), fsm.StatusActive)
	c.kontiki(t, n, "jobs", "run", "shop", "long", "--detach")
	c.kontiki(t, n, "jobs", "run", "shop", "slow", "--detach")

	out, err := n.command(t, "jobs", "run", "shop", "leak", "--server", "http://"+n.api, "--token", c.token).CombinedOutput()
	if text := string(out); err == nil || !strings.Contains(text, "leak | it is") || !strings.Contains(text, "code 3") || strings.Contains(text, "a-secret-value") {
		t.Errorf("kontiki jobs run: %v\n%s", err, out)
	}
	if run := c.awaitRun(t, "shop", "slow", fsm.JobFailed); run.Message != "timed out after 100ms" {
		t.Errorf("the slow run: %+v", run)
	}
	c.awaitRun(t, "shop", "tick", fsm.JobSucceeded)
	c.serves(t, host("shop"), "/read?path=/data/tick", "tock")

	c.awaitRun(t, "shop", "long", fsm.JobRunning)
	spec.Jobs = spec.Jobs[1:]
	c.ends(t, c.image(t, "shop", image, spec), fsm.StatusActive)
	c.kontiki(t, n, "jobs", "cancel", "shop", "long") // fails unless the run is still running
	c.awaitRun(t, "shop", "long", fsm.JobCancelled)
	await(t, "the containers of the jobs are removed", time.Minute, func() error {
		if left := dockertest.Containers(t, "", "kontiki.cluster="+c.id, "kontiki.role=job"); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	for command, want := range map[string]string{"jobs shop": "cancelled", "jobs history shop slow": "timed out", "jobs logs shop leak": "leak | it is", "audit --limit 0": "job.start"} {
		if got := c.kontiki(t, n, strings.Fields(command)...); !strings.Contains(got, want) || strings.Contains(got, "a-secret-value") {
			t.Errorf("kontiki %s does not show %q, or shows the secret:\n%s", command, want, got)
		}
	}
}
