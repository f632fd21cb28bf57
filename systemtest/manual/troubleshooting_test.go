package manual

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// The Troubleshooting page is correct for a series of problems, ending with loss of quorum. Its commands print the
// documented output, and its advice works.
func TestSystemTroubleshooting(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: []string{""}, Settings: map[string]any{
		"node_away": "30s", "max_attempts": 2, "retry_backoff": "100ms"}})
	first := c.Nodes[0] // the only one with an engine
	for _, name := range []string{"n2", "n3"} {
		n := c.AddNode(t, filepath.Join(filepath.Dir(first.Dir), name), name)
		c.Join(t, n)
		n.Start(t)
		c.AwaitReady(t, n)
	}
	c.AwaitMembers(t)
	image := harness.AppImage(t, "one")
	c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)

	// fails runs a deployment that must fail, and returns the page's placeholder ID and the real one.
	fails := func(command string) (id, is string) {
		out, err := runbookShell(t, c, first, command)
		list, listed := c.Client(t).Deployments(t.Context(), client.Filter{Project: "shop"})
		if err == nil || listed != nil || len(list.Items) == 0 || list.Items[0].Status != fsm.StatusFailed {
			t.Fatalf("%s does not fail: %v, %v\n%s", command, err, listed, out)
		}
		return "$ID", list.Items[0].ID
	}
	id, is := fails(`mkdir source && printf 'FROM scratch\nCOPY dist /page\n' > source/Dockerfile && kontiki deploy source --project shop --yes`)
	runbook(t, c, "The build fails", id, is)
	id, is = fails("kontiki deploy --image " + image + " --project shop --yes --health-path /read --health-interval 100ms --health-start-period 1s --health-retries 1")
	runbook(t, c, "The health check fails", id, is)
	id, is = fails("kontiki deploy --image registry.example.org/shop/shop:2 --project shop --yes")
	runbook(t, c, "The image cannot be pulled", id, is)
	runbook(t, c, "A host has no certificate")

	out, err := runbookShell(t, c, first, `mkdir silent && printf 'FROM `+image+`\nRUN ["/app"]\n' > silent/Dockerfile && kontiki deploy silent --project shop --yes --detach 2> /dev/null`)
	if err != nil {
		t.Fatal(err, out)
	}
	runbook(t, c, "A deployment is stuck", "$ID", strings.TrimSpace(out))
	if out, err := runbookShell(t, c, first, "kontiki cancel --yes "+out); err != nil {
		t.Errorf("what is stuck cannot be cancelled: %v\n%s", err, out)
	}

	well := breakProjects(c, first, "shop")
	runbook(t, c, "A project is unhealthy")
	well()

	c.SetNodeTimeouts(t, "1s", "3s") // only now, or a stall of the first node would fail the deployments for another reason
	c.Nodes[2].Kill(t)
	runbook(t, c, "A node is down")
	c.Nodes[1].Kill(t)
	runbook(t, c, "Most nodes are down")
	first.Stop(t)
	runbook(t, c, "Recover from quorum loss")
	first.Start(t)
	c.Nodes = c.Nodes[:1]
	c.AwaitReady(t, first)
	c.AwaitStatus(t, c.DeployImage(t, "shop", image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
}

// breakProjects keeps a project's application unhealthy, even after repairs, until end is called.
func breakProjects(c *harness.Cluster, n *harness.Node, project string) (end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for tick := time.Tick(50 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
				_, _ = harness.Get(n, harness.Host(project), "/sicken") // the container may be being replaced
			}
		}
	}()
	return func() { close(stop); <-ended }
}
