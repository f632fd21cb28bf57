package deploy

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// Two deployments of a service with a volume never run at the same time. The volume keeps its files, and the old
// deployment is restored if the new one fails.
func TestVolumeHasOneDeploymentAtATime(t *testing.T) {
	c := noRetries.Use(t, "store")
	name := harness.AppImage(t, "one")
	spec := api.Spec{Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": "v1"}, StopGrace: new(fsm.Millis(2000)),
		Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	first := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusActive)
	if _, err := harness.Get(c.Nodes[0], harness.Host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	spec.Env = map[string]string{"VERSION": "v2"}
	second := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("store"), "/", "v2")
	c.AwaitServing(t, harness.Host("store"), "/read?path=/data/file", "kept")
	c.AwaitNoContainers(t, first.ID)
	if got, err := harness.Get(c.Nodes[0], "d1--"+harness.Host("store"), "/"); err == nil || !strings.Contains(err.Error(), "409") {
		t.Errorf("the version before answers %q beside it, %v", got, err)
	}
	// Visitors get a neutral page; the reason is in the node's log.
	if log, err := os.ReadFile(c.Nodes[0].LogFile()); err != nil || !regexp.MustCompile(`"request rejected".*volumes`).Match(log) {
		t.Errorf("the log does not name the volumes as the reason: %v", err)
	}

	spec.Command = []string{"crash", "1", "no such option"}
	crashed := c.AwaitStatus(t, c.DeployImage(t, "store", name, spec), fsm.StatusFailed)
	c.AwaitServing(t, harness.Host("store"), "/", "v2")
	c.AwaitServing(t, harness.Host("store"), "/read?path=/data/file", "kept")
	c.AwaitNoContainers(t, crashed.ID)
	wrote(t, c, crashed, "no such option")
	wrote(t, c, first, "serving on 8080")
	if found := c.Containers(t, "kontiki.project=store"); len(found) != 1 {
		t.Errorf("%v run, besides that of %s", found, second.ID)
	}
}

// A deployment that becomes unhealthy within its rollback window is rolled back automatically, both on a crash loop and
// when one container returns 500.
func TestAutomaticRollback(t *testing.T) {
	c := threeNodes.Use(t, "shop", "sick")
	name := harness.AppImage(t, "one")
	t.Run("ends", func(t *testing.T) {
		rollsBack(t, c, "shop", name, func() {
			for _, n := range c.Nodes { // repeated, because the engine restarts the container
				_, _ = harness.Get(n, harness.Host("shop"), "/exit?code=1") // fails: the container exits before responding, or is down
			}
		})
	})
	t.Run("answers 500", func(t *testing.T) {
		var once sync.Once
		rollsBack(t, c, "sick", name, func() {
			once.Do(func() {
				if _, err := harness.Get(c.Nodes[0], harness.Host("sick"), "/sicken"); err != nil {
					t.Fatal(err)
				}
			})
		})
	})
}

// rollsBack deploys twice, then calls harm to make the second deployment unhealthy until the first is live again.
func rollsBack(t *testing.T, c *harness.Cluster, project, image string, harm func()) {
	spec := func(version string) api.Spec {
		return api.Spec{Replicas: new(fsm.Replicas(2)), Health: harness.QuickHealthCheck(), Env: map[string]string{"VERSION": version}, RollbackWindow: new(fsm.Millis(120_000))}
	}
	first := c.AwaitStatus(t, c.DeployImage(t, project, image, spec("good")), fsm.StatusActive)
	bad := c.AwaitStatus(t, c.DeployImage(t, project, image, spec("bad")), fsm.StatusActive)
	all := c.Client(t)
	harness.Await(t, "the version before to be active again", 60*time.Second, func() error {
		p, err := all.Project(t.Context(), project)
		if err != nil {
			return err
		}
		d, err := all.Deployment(t.Context(), p.Active)
		if err == nil && (d.RollbackOf != first.ID || !d.Automatic) {
			harm()
			err = fmt.Errorf("%s is active, a rollback of %q", d.ID, d.RollbackOf)
		}
		return err
	})
	c.AwaitServing(t, harness.Host(project), "/", "good")
	c.AwaitNoContainers(t, bad.ID)
	wrote(t, c, bad, "serving on 8080") // the logs say why it was rolled back
}

// wrote waits until a deployment's logs contain the line. Its containers may already be removed.
func wrote(t *testing.T, c *harness.Cluster, d fsm.Deployment, line string) {
	t.Helper()
	harness.Await(t, "the lines of deployment "+d.ID, 10*time.Second, func() error {
		logs, err := c.Client(t).ProjectLogs(t.Context(), d.Project, client.LogFilter{Deployment: d.ID, NoBuild: true})
		if err == nil && !slices.ContainsFunc(logs.Lines, func(l api.LogLine) bool { return strings.Contains(l.Line, line) }) {
			err = fmt.Errorf("%q is not in %+v, silent %v", line, logs.Lines, logs.Silent)
		}
		return err
	})
}
