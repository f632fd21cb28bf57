package systemtest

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
)

// unavailable waits until every node responds to a project's visitors with 503.
func (c *cluster) unavailable(t *testing.T, project string) {
	t.Helper()
	for _, n := range c.nodes {
		await(t, "node "+n.name+" responds with 503", 30*time.Second, func() error {
			if status, _, err := fetch(noKeepAlive, n, host(project)); status != http.StatusServiceUnavailable {
				return fmt.Errorf("status %d, %v", status, err)
			}
			return nil
		})
	}
}

// A single-container project is scaled and restarted under load with the CLI, and no request fails. It is then stopped and started.
func TestScaleRestartStopAndStart(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, options{engines: machine[:2]})
	n, image := c.nodes[1], "kontiki-systemtest/operate:"+strings.ToLower(c.id)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Labels: map[string]string{"of": image}})
	c.ends(t, c.image(t, "app", image, api.Spec{Health: quick()}), fsm.StatusActive)
	run := func(want string, args ...string) {
		t.Helper()
		if out := c.kontiki(t, n, args...); !strings.Contains(out, want) {
			t.Fatalf("kontiki %s printed\n%s\nwant %q", strings.Join(args, " "), out, want)
		}
	}
	answers := func() {
		t.Helper()
		for _, n := range c.nodes {
			await(t, "node "+n.name+" serves the project", 30*time.Second, func() error { _, err := get(n, host("app"), "/"); return err })
		}
	}
	answers()

	load := startRequests(t, "app", []string{c.nodes[0].ingress, n.ingress}, http.MethodGet, http.MethodPost)
	run("scale project app from 1 replica to 2 replicas", "scale", "app", "web=2", "--dry-run")
	run("pull image", "deploy", "--project", "app", "--image", image, "--dry-run")
	run("Deployed #2 (scale app=2)", "scale", "app", "web=2")
	before := c.containers(t)
	run("Deployed #3 (restart app)", "restart", "app")
	await(t, "two new containers replace the old ones", 30*time.Second, func() error {
		if now := c.containers(t); len(now) != 2 || slices.Contains(before, now[0]) || slices.Contains(before, now[1]) {
			return fmt.Errorf("the containers are %v", now)
		}
		return nil
	})
	load.finish(t)
	await(t, "ps lists two healthy replicas", 30*time.Second, func() error {
		if out := c.kontiki(t, n, "ps", "app"); strings.Count(out, " healthy") != 2 {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})

	run("Stopped project app", "stop", "app")
	await(t, "no container is left", 30*time.Second, func() error {
		if left := c.containers(t); len(left) > 0 {
			return fmt.Errorf("the containers are %v", left)
		}
		return nil
	})
	c.unavailable(t, "app")
	run("stopped", "ps")
	run("(2/2 replicas)", "start", "app")
	answers()
	run("No changes", "start", "app")
}
