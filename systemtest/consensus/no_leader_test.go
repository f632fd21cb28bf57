package consensus

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// Nodes serve users during elections, without a quorum, and when started alone. Meanwhile they report that they are not
// ready for writes.
func TestSystemIngressServesWithoutLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{})
	c.Publish(t, "site", "first")
	for _, n := range c.Nodes {
		harness.AwaitPage(t, n, "site", "first", time.Now())
	}
	users := startBalancedUsers(t, c, "site", "first", 4)
	for range 3 { // elections
		old := c.Leader(t)
		old.Kill(t)
		c.Leader(t)
		old.Start(t)
		c.AwaitReady(t, old)
		users.awaitAll(t)
	}
	last := c.Nodes[0]
	for _, n := range c.Others(last) { // no majority
		n.Kill(t)
	}
	awaitNotFor(t, c, last, "writes")
	awaitReadyForUsers(t, c, last, true)
	users.stop(t)

	last.Kill(t)
	last.Start(t) // alone
	awaitNotFor(t, c, last, "users")
	awaitReadyForUsers(t, c, last, true)
	awaitNotFor(t, c, last, "writes")
	harness.AwaitPage(t, last, "site", "first", time.Now())
	var status struct{ Stale fsm.Millis }
	if err := json.Unmarshal(last.Run(t, "status", "--json", "--server", "http://"+last.APIAddr, "--token", c.Token), &status); err != nil || status.Stale == 0 {
		t.Errorf("kontiki status says that the state is %s old, %v", status.Stale.Std(), err)
	}

	for _, n := range c.Others(last) { // a majority again
		n.Start(t)
	}
	c.AwaitReady(t, c.Nodes...)
	awaitReadyForUsers(t, c, last, false)
	c.Publish(t, "site", "second")
	harness.AwaitPage(t, last, "site", "second", time.Now())
	c.AwaitEqual(t)
}

// awaitNotFor waits until a node reports that it is not ready for "users" or for "writes".
func awaitNotFor(t *testing.T, c *harness.Cluster, n *harness.Node, use string) {
	t.Helper()
	path := map[string]string{"users": "/readyz", "writes": "/readyz?for=writes"}[use]
	harness.Await(t, "node "+n.Name+" is not ready for "+use, 30*time.Second, func() error {
		a, err := c.RequestOnce(n, http.MethodGet, path, "", "")
		if err == nil && (a.Status != http.StatusServiceUnavailable || !strings.Contains(string(a.Body), "not ready for "+use) || a.Header.Get("Retry-After") == "") {
			err = fmt.Errorf("%d %s", a.Status, a.Body)
		}
		if err == nil && use == "writes" && a.Code != errs.NoLeader {
			err = fmt.Errorf("its code is %s", a.Code)
		}
		return err
	})
}

// awaitReadyForUsers waits until a node reports that it serves users. old specifies whether its state must be stale.
func awaitReadyForUsers(t *testing.T, c *harness.Cluster, n *harness.Node, old bool) {
	t.Helper()
	harness.Await(t, fmt.Sprintf("node %s serves users, from an old state: %v", n.Name, old), 60*time.Second, func() error {
		a, err := c.RequestOnce(n, http.MethodGet, "/readyz", "", "")
		var h api.Health
		if err == nil && a.Status == http.StatusOK {
			err = json.Unmarshal(a.Body, &h)
		}
		if err == nil && (h.For != api.ForUsers || (h.Stale > 0) != old) {
			err = fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return err
	})
}
