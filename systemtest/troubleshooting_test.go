package systemtest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// The Troubleshooting page is correct for a series of problems, ending with loss of quorum. Its commands print the
// documented output, and its advice works.
func TestSystemTroubleshooting(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: []string{""}, settings: map[string]any{
		"node_away": "1s", "node_lost": "3s", "max_attempts": 2, "retry_backoff": "100ms"}})
	first := c.nodes[0] // the only one with an engine
	for _, name := range []string{"n2", "n3"} {
		n := c.addNode(t, filepath.Join(filepath.Dir(first.dir), name), name)
		c.join(t, n)
		n.start(t)
		c.awaitReady(t, n)
	}
	c.awaitMembers(t)
	image := appImage(t, "one")
	c.ends(t, c.image(t, "shop", image, api.Spec{Health: quick()}), fsm.StatusActive)

	// fails runs a deployment that must fail, and returns the page's placeholder ID and the real one.
	fails := func(command string) (id, is string) {
		out, err := c.shell(t, first, command)
		list, listed := c.client(t).Deployments(t.Context(), client.Filter{Project: "shop"})
		if err == nil || listed != nil || len(list.Items) == 0 || list.Items[0].Status != fsm.StatusFailed {
			t.Fatalf("%s does not fail: %v, %v\n%s", command, err, listed, out)
		}
		return "$ID", list.Items[0].ID
	}
	id, is := fails(`mkdir source && printf 'FROM scratch\nCOPY dist /page\n' > source/Dockerfile && kontiki deploy source --project shop --yes`)
	c.runbook(t, "The build fails", id, is)
	id, is = fails("kontiki deploy --image " + image + " --project shop --yes --health-path /read --health-interval 100ms --health-start-period 1s --health-retries 1")
	c.runbook(t, "The health check fails", id, is)
	id, is = fails("kontiki deploy --image registry.example.org/shop/shop:2 --project shop --yes")
	c.runbook(t, "The image cannot be pulled", id, is)
	c.runbook(t, "A host has no certificate")

	out, err := c.shell(t, first, `mkdir silent && printf 'FROM `+image+`\nRUN ["/app"]\n' > silent/Dockerfile && kontiki deploy silent --project shop --yes --detach 2> /dev/null`)
	if err != nil {
		t.Fatal(err, out)
	}
	c.runbook(t, "A deployment is stuck", "$ID", strings.TrimSpace(out))
	if out, err := c.shell(t, first, "kontiki cancel --yes "+out); err != nil {
		t.Errorf("what is stuck cannot be cancelled: %v\n%s", err, out)
	}

	well := c.sicken(first, "shop")
	c.runbook(t, "A project is unhealthy")
	well()

	c.nodes[2].kill(t)
	c.runbook(t, "A node is down")
	c.nodes[1].kill(t)
	c.runbook(t, "Most nodes are down")
	first.stop(t)
	c.runbook(t, "Recover from quorum loss")
	first.start(t)
	c.nodes = c.nodes[:1]
	c.awaitReady(t, first)
	c.ends(t, c.image(t, "shop", image, api.Spec{Health: quick()}), fsm.StatusActive)
}

// sicken keeps a project's application unhealthy, even after repairs, until end is called.
func (c *cluster) sicken(n *node, project string) (end func()) {
	stop, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for tick := time.Tick(50 * time.Millisecond); ; {
			select {
			case <-stop:
				return
			case <-tick:
				_, _ = get(n, host(project), "/sicken") // the container may be being replaced
			}
		}
	}()
	return func() { close(stop); <-ended }
}
