package systemtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
)

// Nodes serve users during elections, without a quorum, and when started alone. Meanwhile they report that they are not
// ready for writes.
func TestSystemIngressServesWithoutLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, options{})
	c.publish(t, "site", "first")
	for _, n := range c.nodes {
		awaitPage(t, n, "site", "first", time.Now())
	}
	users := startBalancedUsers(t, c, "site", "first", 4)
	for range 3 { // elections
		old := c.leader(t)
		old.kill(t)
		c.leader(t)
		old.start(t)
		c.awaitReady(t, old)
		users.awaitAll(t)
	}
	last := c.nodes[0]
	for _, n := range c.others(last) { // no majority
		n.kill(t)
	}
	c.awaitNotFor(t, last, "writes")
	c.awaitReadyForUsers(t, last, true)
	users.stop(t)

	last.kill(t)
	last.start(t) // alone
	c.awaitNotFor(t, last, "users")
	c.awaitReadyForUsers(t, last, true)
	c.awaitNotFor(t, last, "writes")
	awaitPage(t, last, "site", "first", time.Now())
	var status struct{ Stale fsm.Millis }
	if err := json.Unmarshal(last.run(t, "status", "--json", "--server", "http://"+last.api, "--token", c.token), &status); err != nil || status.Stale == 0 {
		t.Errorf("kontiki status says that the state is %s old, %v", status.Stale.Std(), err)
	}

	for _, n := range c.others(last) { // a majority again
		n.start(t)
	}
	c.awaitReady(t, c.nodes...)
	c.awaitReadyForUsers(t, last, false)
	c.publish(t, "site", "second")
	awaitPage(t, last, "site", "second", time.Now())
	c.awaitEqual(t)
}

// publish deploys a site on every node.
func (c *cluster) publish(t *testing.T, project, version string) {
	t.Helper()
	d := c.begin(t, project, version)
	if d = follow(t, c.client(t), d.ID, 60*time.Second); d.Status != fsm.StatusActive {
		t.Fatalf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

// begin queues a site's deployment to every node.
func (c *cluster) begin(t *testing.T, project, version string) fsm.Deployment {
	t.Helper()
	d, err := c.client(t).Deploy(t.Context(), client.DeployRequest{Project: project, Archive: bytes.NewReader(site(t, version)),
		ContentType: "application/x-tar", How: client.How{Create: true, Replicas: fsm.ReplicasAll, Label: version}})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// awaitNotFor waits until a node reports that it is not ready for "users" or for "writes".
func (c *cluster) awaitNotFor(t *testing.T, n *node, use string) {
	t.Helper()
	path := map[string]string{"users": "/readyz", "writes": "/readyz?for=writes"}[use]
	await(t, "node "+n.name+" is not ready for "+use, 30*time.Second, func() error {
		a, err := c.once(n, http.MethodGet, path, "", "")
		if err == nil && (a.status != http.StatusServiceUnavailable || !strings.Contains(string(a.body), "not ready for "+use) || a.header.Get("Retry-After") == "") {
			err = fmt.Errorf("%d %s", a.status, a.body)
		}
		if err == nil && use == "writes" && a.code != errs.NoLeader {
			err = fmt.Errorf("its code is %s", a.code)
		}
		return err
	})
}

// awaitReadyForUsers waits until a node reports that it serves users. old specifies whether its state must be stale.
func (c *cluster) awaitReadyForUsers(t *testing.T, n *node, old bool) {
	t.Helper()
	await(t, fmt.Sprintf("node %s serves users, from an old state: %v", n.name, old), 60*time.Second, func() error {
		a, err := c.once(n, http.MethodGet, "/readyz", "", "")
		var h api.Health
		if err == nil && a.status == http.StatusOK {
			err = json.Unmarshal(a.body, &h)
		}
		if err == nil && (h.For != api.ForUsers || (h.Stale > 0) != old) {
			err = fmt.Errorf("%d %s", a.status, a.body)
		}
		return err
	})
}
