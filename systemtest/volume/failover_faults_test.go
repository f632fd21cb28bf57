//go:build faults

package volume

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// releaseWith deploys the ledger with a project file, and without the constraint that ties its database to one node.
func releaseWith(t *testing.T, l *harness.Ledger, projectFile string) {
	t.Helper()
	l.Versions++
	l.Version = fmt.Sprint("v", l.Versions)
	l.Variables["VERSION"], l.Migrations = l.Version, l.Migrations+l.Version+"\n"
	files := l.Files(t, l.Version)
	files["kontiki.yaml"] = []byte(projectFile)
	files["compose.yaml"] = bytes.Replace(files["compose.yaml"], []byte("node.id == ${DB_NODE}"), []byte("node.id != none"), 1)
	archive := dockertest.Tree(t, files)
	harness.WantStatus(t, l.Request(t, l.Nodes[0], func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.DeployUpload(ctx, client.Upload{Project: l.Project, Archive: bytes.NewReader(archive), Deploy: api.Deploy{Create: true, Spec: api.Spec{Env: l.Variables}}})
	}).End(t), fsm.StatusActive)
}

// databasesOn returns the IDs of a node's running containers that belong to the database service.
func databasesOn(t *testing.T, l *harness.Ledger, n *harness.Node) (ids []string) {
	t.Helper()
	d, err := l.Live(t)
	if err != nil {
		t.Fatal(err)
	}
	db := d.Services[slices.IndexFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Name == "db" })]
	for _, c := range l.Owned(t, slices.Index(l.Nodes, n), "kontiki.deployment="+db.Deployment) {
		if c.State != "exited" && c.State != "created" {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// awaitData waits until the web service reads all migrations from the database, through each of the nodes.
func awaitData(t *testing.T, l *harness.Ledger, through ...*harness.Node) {
	t.Helper()
	for _, n := range through {
		harness.Await(t, "the database responds through "+n.Name, 2*time.Minute, func() error {
			got, err := harness.Get(n, harness.Host(l.Project), "/fetch?from=db:8080&path="+url.QueryEscape("/read?path=/data/migrations"))
			if err == nil && got != l.Migrations {
				err = fmt.Errorf("it has %q", got)
			}
			return err
		})
	}
}

// awaitReturn starts a node whose database has failed over, and checks that it stops the old container and keeps the data.
func awaitReturn(t *testing.T, l *harness.Ledger, n *harness.Node) {
	t.Helper()
	n.Start(t)
	l.AwaitReady(t, n)
	l.AwaitState(t, n, fsm.NodeReady)
	harness.Await(t, "the old database stops", time.Minute, func() error {
		if ids := databasesOn(t, l, n); len(ids) > 0 {
			return fmt.Errorf("%v is running", ids)
		}
		return nil
	})
	awaitData(t, l, l.Nodes...)
	harness.WantText(t, l.CLI(t, n, "volume", "list", l.Project), "stale")
	if volumes := dockertest.ListAll(t, l.Engines[slices.Index(l.Nodes, n)]).Volumes; !slices.ContainsFunc(volumes, func(name string) bool { return strings.Contains(name, l.Project+"_data") }) {
		t.Errorf("the old data is gone: %v", volumes)
	}
}

// The database of a Compose application fails over automatically and then manually, while nodes are killed at every fault point.
// Only the node processes die, so the old containers would keep running if nothing stopped them.
func TestComposeApplicationFailsOver(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	kills := map[string]string{"lease.renew.before": "kill", "lease.renew.after": "kill", "failover.report.before": "kill", "failover.report.after": "kill"}
	c, _ := harness.StartHosts(t, harness.Options{Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }})
	shop := harness.NewLedger(c, "shop", c.Nodes[0])
	releaseWith(t, shop, "snapshots: {every: 5m, max_pause: 1m}\nfailover: off\n")
	shop.Variables["DB_VERSION"] += "+" // so that the rollback replaces the database's container
	releaseWith(t, shop, "snapshots: {every: 5m, max_pause: 1m}\nfailover: 10m\n")
	first, container := shop.Instance(t, "db")
	shop.AwaitFailoverPlan(t, shop.Project, first, true)
	_, err := shop.Client(t).StartFailover(t.Context(), shop.Project, api.StartFailover{From: first.Name, Confirm: first.Name})
	harness.WantText(t, fmt.Sprint(err), "still reachable")

	crash := func(n *harness.Node, point string) {
		n.AwaitFired(t, point)
		<-n.Ended
	}
	first.Arm(t, "lease.renew.before")
	crash(first, "lease.renew.before")
	first.Start(t)
	c.AwaitReady(t, first)
	c.AwaitState(t, first, fsm.NodeReady)
	if _, now := shop.Instance(t, "db"); now != container {
		t.Error("the database did not outlast a restart of its node")
	}

	rest := c.Others(first)
	for _, n := range rest {
		n.Arm(t, "failover.report.before")
		n.Arm(t, "failover.report.after")
	}
	first.Arm(t, "lease.renew.after")
	crash(first, "lease.renew.after")
	var failover *fsm.Failover
	harness.Await(t, "the failover starts", 3*time.Minute, func() error {
		for _, n := range rest {
			if p, err := c.Client(t, n).Project(t.Context(), shop.Project); err == nil && p.Failover != nil {
				failover = p.Failover
				return nil
			}
		}
		return fmt.Errorf("it has not")
	})
	second := c.Node(failover.To)
	if ids := databasesOn(t, shop, first); len(ids) > 0 || !failover.Automatic {
		t.Fatalf("container %v still runs during the failover %+v", ids, failover)
	}
	for _, point := range []string{"failover.report.before", "failover.report.after"} {
		crash(second, point)
		second.Start(t)
	}
	third := c.Others(first, second)[0]
	third.Touch(t, "failover.report.before", "fired")
	third.Touch(t, "failover.report.after", "fired")
	awaitData(t, shop, rest...)
	t.Log(c.CLI(t, second, "status", shop.Project))
	awaitReturn(t, shop, first)

	// A token that is limited to the project cannot fail it over, but can roll it back to a deployment that last ran on the old node.
	created, err := c.Client(t).CreateToken(t.Context(), api.TokenCreate{Name: "shop", Role: "operator", Projects: []string{shop.Project}})
	if err != nil {
		t.Fatal(err)
	}
	limited := c.CLIUser(t, third, created.Secret)
	harness.WantText(t, limited.Launch(t, nil, "status "+shop.Project).Exits(t, 0, ""), first.Name+" to "+second.Name)
	refused := limited.Launch(t, nil, "node failover "+second.Name+" "+shop.Project+" --yes")
	<-refused.Done
	harness.WantText(t, refused.ErrOut.String(), "role on the cluster")
	limited.Launch(t, nil, "rollback "+shop.Project+" --yes").Exits(t, 0, "")
	awaitData(t, shop, c.Nodes...)
	if now, _ := shop.Instance(t, "db"); now != second || len(databasesOn(t, shop, first)) > 0 {
		t.Fatalf("after the rollback, the database runs on %s", now.Name)
	}

	// A rollback keeps the failover setting. Without it there is no lease, so the old container runs until its node returns.
	releaseWith(t, shop, "snapshots: {every: 5m, max_pause: 1m}\nfailover: off\n")
	shop.AwaitFailoverPlan(t, shop.Project, second, false)
	harness.Await(t, "the watchdogs are removed", time.Minute, func() error {
		for i := range c.Nodes {
			if found := c.Owned(t, i, "kontiki.role=watchdog"); len(found) > 0 {
				return fmt.Errorf("there is %+v", found)
			}
		}
		return nil
	})
	second.Kill(t)
	c.AwaitState(t, second, fsm.NodeLost)
	out := c.CLI(t, first, "node", "failover", second.Name, shop.Project, "--to", first.Name, "--yes")
	t.Log(out)
	harness.WantText(t, out, "ago", "failed over to node "+first.Name)
	awaitData(t, shop, c.Others(second)...)
	if len(databasesOn(t, shop, second)) != 1 {
		t.Error("the old container was stopped although it had no lease")
	}
	awaitReturn(t, shop, second)
	c.AwaitEqual(t)
}

// awaitFailover waits until an automatic failover from a node has started, and returns its target.
func awaitFailover(t *testing.T, l *harness.Ledger, from *harness.Node) (to *harness.Node) {
	t.Helper()
	harness.Await(t, "the failover starts", 3*time.Minute, func() error {
		p, err := l.Client(t, l.Others(from)[0]).Project(t.Context(), l.Project)
		if err == nil && (p.Failover == nil || p.Failover.From != from.Name || !p.Failover.Automatic) {
			err = fmt.Errorf("the last one is %+v", p.Failover)
		}
		if err == nil {
			to = l.Node(p.Failover.To)
		}
		return err
	})
	return to
}

// wantKilled checks that a paused process is gone or has a pending SIGKILL. With cgroup v1, it exits only when it is resumed.
func wantKilled(t *testing.T, procDir string) {
	t.Helper()
	status, err := os.ReadFile(procDir + "/status")
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	_, mask, _ := strings.Cut(string(status), "ShdPnd:")
	var pending uint64
	if _, failed := fmt.Sscanf(mask, "%x", &pending); failed != nil || pending&(1<<(syscall.SIGKILL-1)) == 0 {
		t.Fatalf("the old container was not killed: %v\n%s", errors.Join(err, failed), status)
	}
}

func wantExited(t *testing.T, l *harness.Ledger, n *harness.Node, container string) {
	t.Helper()
	for _, c := range dockertest.ListAll(t, l.Engines[slices.Index(l.Nodes, n)]).Containers {
		if c.ID == container && c.State != "exited" {
			t.Fatalf("the old container on %s is %s", n.Name, c.State)
		}
	}
}

// The old container stops before the failover starts, whichever part of its node has failed.
func TestLeaseStopsTheOldContainer(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c, daemons := harness.StartHosts(t, harness.Options{})
	shop := harness.NewLedger(c, "shop", c.Nodes[0])
	releaseWith(t, shop, "snapshots: {every: 5m, max_pause: 1m}\nfailover: {max_loss: 15m, lease: 30s}\n")

	t.Log("The node process hangs, and the container is paused. Then the engine restarts.")
	first, namespace := shop.Instance(t, "db")
	shop.AwaitFailoverPlan(t, shop.Project, first, true)
	at, old := slices.Index(c.Nodes, first), databasesOn(t, shop, first)[0]
	first.Pause(t)
	dockertest.Pause(t, c.Engines[at], old)
	second := awaitFailover(t, shop, first)
	wantKilled(t, strings.TrimSuffix(namespace, "/ns/net"))
	daemons[at].Stop()
	daemons[at].Restart(t)
	c.Container(t, at, "kontiki.role=watchdog")
	wantExited(t, shop, first, old)
	awaitData(t, shop, c.Others(first)...)
	first.Resume(t)
	c.AwaitState(t, first, fsm.NodeReady)
	awaitData(t, shop, first)
	wantExited(t, shop, first, old)

	t.Log("The node is partitioned, and its watchdog is removed.")
	shop.AwaitFailoverPlan(t, shop.Project, second, true)
	at, old = slices.Index(c.Nodes, second), databasesOn(t, shop, second)[0]
	c.Hosts[at].IP(t, "link set eth0 down")
	dockertest.Remove(t, c.Engines[at], c.Container(t, at, "kontiki.role=watchdog").ID)
	awaitFailover(t, shop, second)
	wantExited(t, shop, second, old)
	awaitData(t, shop, c.Others(second)...)
	wantExited(t, shop, second, old)
	c.Hosts[at].IP(t, "link set eth0 up", "route replace default via "+dockertest.LANGateway.String())
	c.AwaitState(t, second, fsm.NodeReady)
	awaitData(t, shop, second)
	wantExited(t, shop, second, old)
	c.AwaitEqual(t)
}
