package deploy

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The jobs of a single-container project run on schedule and on request, and a redeploy does not stop them.
func TestJobs(t *testing.T) {
	c := oneNode.Use(t, "shop")
	n, image := c.Nodes[0], harness.AppImage(t, "one")
	spec := api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"TOKEN": "a-secret-value"}, Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, StopGrace: new(fsm.Millis(1000)),
		Jobs: []fsm.JobSpec{{Name: "tick", Command: []string{"write", "/data/tick", "tock"}, Schedules: []fsm.JobSchedule{{Cron: "*/2 * * * * *", Timezone: "Nowhere"}}},
			{Name: "leak", Command: []string{"leak", "3", "TOKEN"}}, {Name: "long", Command: []string{"sleep"}}, {Name: "slow", Command: []string{"sleep"}, Timeout: 100}}}
	if _, err := c.Client(t).DeploySource(t.Context(), "shop", api.Deploy{Create: true, Image: &fsm.Image{Reference: image}, Spec: spec}); errs.CodeOf(err) != errs.Invalid {
		t.Fatalf("a deployment with an unknown time zone: %v", err)
	}
	spec.Jobs[0].Schedules[0].Timezone = "Asia/Tokyo"
	c.AwaitStatus(t, c.DeployImage(t, "shop", image, spec), fsm.StatusActive)
	c.CLI(t, n, "jobs", "run", "shop", "long", "--detach")
	c.CLI(t, n, "jobs", "run", "shop", "slow", "--detach")

	out, err := n.Command(t, "jobs", "run", "shop", "leak", "--server", "http://"+n.APIAddr, "--token", c.Token).CombinedOutput()
	if text := string(out); err == nil || !strings.Contains(text, "leak | it is") || !strings.Contains(text, "code 3") || strings.Contains(text, "a-secret-value") {
		t.Errorf("kontiki jobs run: %v\n%s", err, out)
	}
	if run := c.AwaitRun(t, "shop", "slow", fsm.JobFailed); run.Message != "timed out after 100ms" {
		t.Errorf("the slow run: %+v", run)
	}
	c.AwaitRun(t, "shop", "tick", fsm.JobSucceeded)
	c.AwaitServing(t, harness.Host("shop"), "/read?path=/data/tick", "tock")

	c.AwaitRun(t, "shop", "long", fsm.JobRunning)
	spec.Jobs = spec.Jobs[1:]
	c.AwaitStatus(t, c.DeployImage(t, "shop", image, spec), fsm.StatusActive)
	c.CLI(t, n, "jobs", "cancel", "shop", "long") // fails unless the run is still running
	c.AwaitRun(t, "shop", "long", fsm.JobCancelled)
	harness.Await(t, "the containers of the jobs are removed", time.Minute, func() error {
		if left := dockertest.Containers(t, "", "kontiki.cluster="+c.ID, "kontiki.role=job"); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	for command, want := range map[string]string{"jobs shop": "cancelled", "jobs history shop slow": "timed out", "jobs logs shop leak": "leak | it is", "audit --limit 0": "job.start"} {
		if got := c.CLI(t, n, strings.Fields(command)...); !strings.Contains(got, want) || strings.Contains(got, "a-secret-value") {
			t.Errorf("kontiki %s does not show %q, or shows the secret:\n%s", command, want, got)
		}
	}
}
