//go:build faults

package compose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// rollBack deploys a new version, and rolls it back.
func rollBack(t *testing.T, l *harness.Ledger, f harness.Fault) {
	t.Helper()
	before := l.Version
	l.Release(t, harness.NoFault(f.Via))
	f.Arm()
	harness.WantStatus(t, f.During(t, l.Request(t, f.Via, func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.Rollback(ctx, l.Project, "")
	})), fsm.StatusActive)
	l.Version = before
}

// A host loses power and never returns. The replicas that it ran are rescheduled and keep their names, and the project can
// be redeployed and rolled back before and after the node is removed. A database whose volume was on that host is not
// started without its data.
func TestComposeApplicationSurvivesADeadNode(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c, daemons := harness.StartHosts(t, harness.Options{Settings: map[string]any{"node_away": "3s", "node_lost": "6s"}})
	first := c.Nodes[0]
	shop := harness.NewLedger(c, "shop", first)
	shop.Release(t, harness.NoFault(first))
	dead, _ := shop.Instance(t, "worker")
	stranded := harness.NewLedger(c, "stranded", dead)
	stranded.Release(t, harness.NoFault(first))
	shop.Check(t)
	stranded.Check(t)
	_, db := shop.Instance(t, "db")
	shop.Users = harness.Probe(t, &harness.Cluster{Nodes: c.Others(dead)}, shop.Project, 2, 50*time.Millisecond)
	shop.Users.SetAttempts(1)
	shop.Users.Allow(shop.Version)
	shop.Users.Check(t)

	at := slices.Index(c.Nodes, dead)
	c.Hosts[at].IP(t, "link set eth0 down")
	dead.Kill(t)
	daemons[at].Kill()
	defer daemons[at].Restart(t) // for the cleanup
	c.Nodes, c.Engines = c.Others(dead), slices.Delete(slices.Clone(c.Engines), at, at+1)
	c.AwaitAlert(t, "node_lost", dead.Name)
	shop.Check(t)
	rollBack(t, shop, harness.NoFault(first))
	shop.Check(t)

	staysDown := func() {
		t.Helper()
		harness.Await(t, "the project without its database is unhealthy", time.Minute, func() error {
			p, err := c.Client(t).Project(t.Context(), stranded.Project)
			if err == nil && p.Health.Status.Serving() {
				err = fmt.Errorf("it is %+v", p.Health)
			}
			return err
		})
		stranded.Variables["DB_NODE"] = first.Name
		p, _ := stranded.Start(t, first, "")
		d := p.End(t)
		harness.WantStatus(t, d, fsm.StatusFailed)
		t.Logf("redeploying it fails with: %s; %s", d.Failure.Message, d.Failure.Hint)
		harness.WantText(t, d.Failure.Message, dead.Name)
		for _, engine := range c.Engines {
			if volumes := dockertest.ListAll(t, engine).Volumes; slices.ContainsFunc(volumes, func(name string) bool { return strings.Contains(name, "stranded_data") }) {
				t.Errorf("an empty volume replaced the lost one: %v", volumes)
			}
		}
	}
	staysDown()
	if err := c.Client(t).RemovePeer(t.Context(), dead.Name); err != nil {
		t.Fatalf("remove the dead node: %v", err)
	}
	staysDown()
	shop.Release(t, harness.NoFault(first))
	shop.Check(t)
	if _, now := shop.Instance(t, "db"); now != db {
		t.Error("the database was restarted")
	}
	c.AwaitEqual(t)
}
