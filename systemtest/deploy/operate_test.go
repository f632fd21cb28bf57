package deploy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// A single-container project is scaled and restarted under load with the CLI, and no request fails. It is then stopped and started.
func TestScaleRestartStopAndStart(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine[:2]})
	n, image := c.Nodes[1], "kontiki-systemtest/operate:"+strings.ToLower(c.ID)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Labels: map[string]string{"of": image}})
	c.AwaitStatus(t, c.DeployImage(t, "app", image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	run := func(want string, args ...string) {
		t.Helper()
		if out := c.CLI(t, n, args...); !strings.Contains(out, want) {
			t.Fatalf("kontiki %s printed\n%s\nwant %q", strings.Join(args, " "), out, want)
		}
	}
	answers := func() {
		t.Helper()
		for _, n := range c.Nodes {
			harness.Await(t, "node "+n.Name+" serves the project", 30*time.Second, func() error { _, err := harness.Get(n, harness.Host("app"), "/"); return err })
		}
	}
	answers()

	load := harness.StartRequests(t, "app", []string{c.Nodes[0].IngressAddr, n.IngressAddr}, http.MethodGet, http.MethodPost)
	run("scale project app from 1 replica to 2 replicas", "scale", "app", "web=2", "--dry-run")
	run("pull image", "deploy", "--project", "app", "--image", image, "--dry-run")
	run("Deployed #2 (scale app=2)", "scale", "app", "web=2")
	before := c.Containers(t)
	run("Deployed #3 (restart app)", "restart", "app")
	harness.Await(t, "two new containers replace the old ones", 30*time.Second, func() error {
		if now := c.Containers(t); len(now) != 2 || slices.Contains(before, now[0]) || slices.Contains(before, now[1]) {
			return fmt.Errorf("the containers are %v", now)
		}
		return nil
	})
	load.Finish(t)
	harness.Await(t, "ps lists two healthy replicas", 30*time.Second, func() error {
		if out := c.CLI(t, n, "ps", "app"); strings.Count(out, " healthy") != 2 {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})

	run("Stopped project app", "stop", "app")
	harness.Await(t, "no container is left", 30*time.Second, func() error {
		if left := c.Containers(t); len(left) > 0 {
			return fmt.Errorf("the containers are %v", left)
		}
		return nil
	})
	c.AwaitUnavailable(t, "app")
	run("stopped", "ps")
	run("(2/2 replicas)", "start", "app")
	answers()
	run("No changes", "start", "app")
}
