//go:build faults

package systemtest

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
)

// releaseWith deploys the ledger with a project file, and without the constraint that ties its database to one node.
func (l *ledger) releaseWith(t *testing.T, projectFile string) {
	t.Helper()
	l.versions++
	l.version = fmt.Sprint("v", l.versions)
	l.variables["VERSION"], l.migrations = l.version, l.migrations+l.version+"\n"
	files := l.files(t, l.version)
	files["kontiki.yaml"] = []byte(projectFile)
	files["compose.yaml"] = bytes.Replace(files["compose.yaml"], []byte("node.id == ${DB_NODE}"), []byte("node.id != none"), 1)
	archive := dockertest.Tree(t, files)
	wantStatus(t, (&testbed{cluster: l.cluster}).request(t, l.nodes[0], func(ctx context.Context, c *client.Client) (fsm.Deployment, error) {
		return c.DeployUpload(ctx, client.Upload{Project: l.project, Archive: bytes.NewReader(archive), Deploy: api.Deploy{Create: true, Spec: api.Spec{Env: l.variables}}})
	}).end(t), fsm.StatusActive)
}

// awaitPlan snapshots the project, and waits until a failover from the node would use that snapshot and the node holds a lease or not.
func (l *ledger) awaitPlan(t *testing.T, from *node, leased bool) {
	t.Helper()
	created, err := l.client(t).CreateSnapshot(t.Context(), l.project, api.CreateSnapshot{MaxPause: 60_000})
	if err != nil {
		t.Fatal(err)
	}
	await(t, "the project can fail over", 2*time.Minute, func() error {
		plans, err := l.client(t).FailoverPlans(t.Context(), from.name, api.FailoverQuery{Project: l.project})
		if err != nil {
			return err
		}
		if p := plans.Items[0]; p.Refused != nil || p.Snapshot.Number < created.Items[0].Number || (p.Lease > 0) != leased {
			return fmt.Errorf("the plan is %+v", p)
		}
		return nil
	})
}

// databasesOn returns the IDs of a node's running containers that belong to the database service.
func (l *ledger) databasesOn(t *testing.T, n *node) (ids []string) {
	t.Helper()
	d, err := l.live(t)
	if err != nil {
		t.Fatal(err)
	}
	db := d.Services[slices.IndexFunc(d.Services, func(s fsm.ServiceStatus) bool { return s.Name == "db" })]
	for _, c := range l.owned(t, slices.Index(l.nodes, n), "kontiki.deployment="+db.Deployment) {
		if c.State != "exited" && c.State != "created" {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// awaitData waits until the web service reads all migrations from the database, through each of the nodes.
func (l *ledger) awaitData(t *testing.T, through ...*node) {
	t.Helper()
	for _, n := range through {
		await(t, "the database responds through "+n.name, 2*time.Minute, func() error {
			got, err := get(n, host(l.project), "/fetch?from=db:8080&path="+url.QueryEscape("/read?path=/data/migrations"))
			if err == nil && got != l.migrations {
				err = fmt.Errorf("it has %q", got)
			}
			return err
		})
	}
}

// awaitReturn starts a node whose database has failed over, and checks that it stops the old container and keeps the data.
func (l *ledger) awaitReturn(t *testing.T, n *node) {
	t.Helper()
	n.start(t)
	l.awaitReady(t, n)
	l.awaitState(t, n, fsm.NodeReady)
	await(t, "the old database stops", time.Minute, func() error {
		if ids := l.databasesOn(t, n); len(ids) > 0 {
			return fmt.Errorf("%v is running", ids)
		}
		return nil
	})
	l.awaitData(t, l.nodes...)
	wantText(t, l.kontiki(t, n, "volume", "list", l.project), "stale")
	if volumes := dockertest.ListAll(t, l.engines[slices.Index(l.nodes, n)]).Volumes; !slices.ContainsFunc(volumes, func(name string) bool { return strings.Contains(name, l.project+"_data") }) {
		t.Errorf("the old data is gone: %v", volumes)
	}
}

// The database of a Compose application fails over automatically and then manually, while nodes are killed at every fault point.
// Only the node processes die, so the old containers would keep running if nothing stopped them.
func TestComposeApplicationFailsOver(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	kills := map[string]string{"lease.renew.before": "kill", "lease.renew.after": "kill", "failover.report.before": "kill", "failover.report.after": "kill"}
	c, _ := startHosts(t, options{env: func(n *node) []string { return n.faultEnv(t, kills) }})
	shop := newLedger(c, "shop", c.nodes[0])
	shop.releaseWith(t, "snapshots: {every: 5m, max_pause: 1m}\nfailover: off\n")
	shop.variables["DB_VERSION"] += "+" // so that the rollback replaces the database's container
	shop.releaseWith(t, "snapshots: {every: 5m, max_pause: 1m}\nfailover: 10m\n")
	first, container := shop.instance(t, "db")
	shop.awaitPlan(t, first, true)
	_, err := shop.client(t).StartFailover(t.Context(), shop.project, api.StartFailover{From: first.name, Confirm: first.name})
	wantText(t, fmt.Sprint(err), "still reachable")

	crash := func(n *node, point string) {
		n.awaitFired(t, point)
		<-n.ended
	}
	first.arm(t, "lease.renew.before")
	crash(first, "lease.renew.before")
	first.start(t)
	c.awaitReady(t, first)
	c.awaitState(t, first, fsm.NodeReady)
	if _, now := shop.instance(t, "db"); now != container {
		t.Error("the database did not outlast a restart of its node")
	}

	rest := c.others(first)
	for _, n := range rest {
		n.arm(t, "failover.report.before")
		n.arm(t, "failover.report.after")
	}
	first.arm(t, "lease.renew.after")
	crash(first, "lease.renew.after")
	var failover *fsm.Failover
	await(t, "the failover starts", 3*time.Minute, func() error {
		for _, n := range rest {
			if p, err := c.client(t, n).Project(t.Context(), shop.project); err == nil && p.Failover != nil {
				failover = p.Failover
				return nil
			}
		}
		return fmt.Errorf("it has not")
	})
	second := c.node(failover.To)
	if ids := shop.databasesOn(t, first); len(ids) > 0 || !failover.Automatic {
		t.Fatalf("container %v still runs during the failover %+v", ids, failover)
	}
	for _, point := range []string{"failover.report.before", "failover.report.after"} {
		crash(second, point)
		second.start(t)
	}
	third := c.others(first, second)[0]
	third.touch(t, "failover.report.before", "fired")
	third.touch(t, "failover.report.after", "fired")
	shop.awaitData(t, rest...)
	t.Log(c.kontiki(t, second, "status", shop.project))
	shop.awaitReturn(t, first)

	// A token that is limited to the project cannot fail it over, but can roll it back to a deployment that last ran on the old node.
	created, err := c.client(t).CreateToken(t.Context(), api.TokenCreate{Name: "shop", Role: "operator", Projects: []string{shop.project}})
	if err != nil {
		t.Fatal(err)
	}
	limited := c.cliUser(t, third, created.Secret)
	wantText(t, limited.launch(t, nil, "status "+shop.project).exits(t, 0, ""), first.name+" to "+second.name)
	refused := limited.launch(t, nil, "node failover "+second.name+" "+shop.project+" --yes")
	<-refused.done
	wantText(t, refused.stderr.String(), "role on the cluster")
	limited.launch(t, nil, "rollback "+shop.project+" --yes").exits(t, 0, "")
	shop.awaitData(t, c.nodes...)
	if now, _ := shop.instance(t, "db"); now != second || len(shop.databasesOn(t, first)) > 0 {
		t.Fatalf("after the rollback, the database runs on %s", now.name)
	}

	// A rollback keeps the failover setting. Without it there is no lease, so the old container runs until its node returns.
	shop.releaseWith(t, "snapshots: {every: 5m, max_pause: 1m}\nfailover: off\n")
	shop.awaitPlan(t, second, false)
	await(t, "the watchdogs are removed", time.Minute, func() error {
		for i := range c.nodes {
			if found := c.owned(t, i, "kontiki.role=watchdog"); len(found) > 0 {
				return fmt.Errorf("there is %+v", found)
			}
		}
		return nil
	})
	second.kill(t)
	c.awaitState(t, second, fsm.NodeLost)
	out := c.kontiki(t, first, "node", "failover", second.name, shop.project, "--to", first.name, "--yes")
	t.Log(out)
	wantText(t, out, "ago", "failed over to node "+first.name)
	shop.awaitData(t, c.others(second)...)
	if len(shop.databasesOn(t, second)) != 1 {
		t.Error("the old container was stopped although it had no lease")
	}
	shop.awaitReturn(t, second)
	c.awaitEqual(t)
}

// awaitFailover waits until an automatic failover from a node has started, and returns its target.
func (l *ledger) awaitFailover(t *testing.T, from *node) (to *node) {
	t.Helper()
	await(t, "the failover starts", 3*time.Minute, func() error {
		p, err := l.client(t, l.others(from)[0]).Project(t.Context(), l.project)
		if err == nil && (p.Failover == nil || p.Failover.From != from.name || !p.Failover.Automatic) {
			err = fmt.Errorf("the last one is %+v", p.Failover)
		}
		if err == nil {
			to = l.node(p.Failover.To)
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

func (l *ledger) wantExited(t *testing.T, n *node, container string) {
	t.Helper()
	for _, c := range dockertest.ListAll(t, l.engines[slices.Index(l.nodes, n)]).Containers {
		if c.ID == container && c.State != "exited" {
			t.Fatalf("the old container on %s is %s", n.name, c.State)
		}
	}
}

// The old container stops before the failover starts, whichever part of its node has failed.
func TestLeaseStopsTheOldContainer(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	c, daemons := startHosts(t, options{})
	shop := newLedger(c, "shop", c.nodes[0])
	shop.releaseWith(t, "snapshots: {every: 5m, max_pause: 1m}\nfailover: {max_loss: 15m, lease: 30s}\n")

	t.Log("The node process hangs, and the container is paused. Then the engine restarts.")
	first, namespace := shop.instance(t, "db")
	shop.awaitPlan(t, first, true)
	at, old := slices.Index(c.nodes, first), shop.databasesOn(t, first)[0]
	first.pause(t)
	dockertest.Pause(t, c.engines[at], old)
	second := shop.awaitFailover(t, first)
	wantKilled(t, strings.TrimSuffix(namespace, "/ns/net"))
	daemons[at].Stop()
	daemons[at].Restart(t)
	c.container(t, at, "kontiki.role=watchdog")
	shop.wantExited(t, first, old)
	shop.awaitData(t, c.others(first)...)
	first.resume(t)
	c.awaitState(t, first, fsm.NodeReady)
	shop.awaitData(t, first)
	shop.wantExited(t, first, old)

	t.Log("The node is partitioned, and its watchdog is removed.")
	shop.awaitPlan(t, second, true)
	at, old = slices.Index(c.nodes, second), shop.databasesOn(t, second)[0]
	c.hosts[at].IP(t, "link set eth0 down")
	dockertest.Remove(t, c.engines[at], c.container(t, at, "kontiki.role=watchdog").ID)
	shop.awaitFailover(t, second)
	shop.wantExited(t, second, old)
	shop.awaitData(t, c.others(second)...)
	shop.wantExited(t, second, old)
	c.hosts[at].IP(t, "link set eth0 up", "route replace default via "+dockertest.LANGateway.String())
	c.awaitState(t, second, fsm.NodeReady)
	shop.awaitData(t, second)
	shop.wantExited(t, second, old)
	c.awaitEqual(t)
}
