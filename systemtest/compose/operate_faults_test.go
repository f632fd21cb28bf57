//go:build faults

package compose

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// staysStopped runs a full reconciliation pass, and checks that it neither starts a project nor raises an alert about it.
func staysStopped(t *testing.T, c *harness.Cluster, project string, engines ...string) {
	t.Helper()
	n := c.Leader(t)
	c.CLI(t, n, "reconcile")
	c.AwaitUnavailable(t, project)
	for _, engine := range engines {
		if found := dockertest.Containers(t, engine, "kontiki.cluster="+c.ID, "kontiki.role=app"); len(found) > 0 {
			t.Fatalf("the stopped project has containers: %v", found)
		}
	}
	if out := c.CLI(t, n, "reconcile", "--dry-run"); strings.Contains(out, project) {
		t.Fatalf("the leader would change the stopped project:\n%s", out)
	}
	if out := c.CLI(t, n, "alerts"); strings.Contains(out, "project "+project) {
		t.Fatalf("the stopped project has an alert:\n%s", out)
	}
}

// A Compose application is scaled, restarted and edited under load, and the leader is killed during the restart. No request
// fails, no migration runs, and the database keeps running. Stopped, it outlasts another kill, and starts with its data.
func TestFaultsOperateComposeWithLeaderKills(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 3)
	c := harness.StartCluster(t, 3, o)
	in := api.Deploy{Spec: api.Spec{Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2", "POSTGRES_IMAGE": harness.PostgresImage(t, c, o.Engines[0])}}}
	c.AwaitStatus(t, c.DeployUpload(t, "shop", harness.ShopTree(t)("v1", "CREATE TABLE orders (id serial, shipped_by text)"), in), fsm.StatusActive)
	c.AwaitServing(t, harness.Host("shop"), "/", "v1")
	path := func(query string) string { return "/sql?q=" + url.QueryEscape(query) }
	started, err := harness.Get(c.Nodes[0], harness.Host("shop"), path("SELECT pg_postmaster_start_time()"))
	if err != nil {
		t.Fatal(err)
	}
	wantServices := func(d fsm.Deployment, want string) {
		t.Helper()
		var got []string
		for _, s := range d.Services {
			got = append(got, fmt.Sprintf("%s#%d", s.Name, s.Number))
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("the services are %v, want %s", got, want)
		}
	}
	queued := func(d api.QueuedDeployment, err error) fsm.Deployment {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return d.Deployment
	}
	killLeader := func() {
		t.Helper()
		leader := c.Leader(t)
		leader.Kill(t)
		c.Leader(t)
		leader.Start(t)
		c.AwaitReady(t, leader)
	}

	users := harness.Probe(t, c, "shop", 3, 50*time.Millisecond)
	users.Allow("v1")
	t.Log(c.CLI(t, c.Nodes[1], "scale", "shop", "web=4", "worker=2"))
	restart := queued(c.Client(t).Restart(t.Context(), "shop", "web"))
	harness.Await(t, "the restart leaves the queue", time.Minute, func() error {
		if d, err := c.Client(t).Deployment(t.Context(), restart.ID); err != nil || d.Status == fsm.StatusQueued {
			return fmt.Errorf("it is %s, %v", d.Status, err)
		}
		return nil
	})
	killLeader()
	wantServices(c.AwaitStatus(t, restart, fsm.StatusActive), "db#1 migrate#1 web#3 web#3 web#3 web#3 worker#1 worker#2")
	edit := api.UpdateServices{Services: []fsm.ServiceUpdate{{Name: "web", Replicas: new(fsm.Replicas(1))}, {Name: "worker", Resources: &fsm.Resources{Memory: 64 << 20}}}}
	wantServices(c.AwaitStatus(t, queued(c.Client(t).UpdateServices(t.Context(), "shop", edit)), fsm.StatusActive), "db#1 migrate#1 web#3 worker#4 worker#4")
	harness.Await(t, "the worker's memory limit is measured", 2*time.Minute, func() error {
		found, err := c.Client(t).Replicas(t.Context(), "shop")
		if err != nil || len(found.Items) != 4 || found.Items[3].MemoryLimit != 64<<20 || found.Items[3].Memory == nil {
			return fmt.Errorf("%+v, %v", found, err)
		}
		return nil
	})
	t.Logf("%d requests\n%s", users.Check(t), c.CLI(t, c.Nodes[2], "ps"))
	c.AwaitServing(t, harness.Host("shop"), path("SELECT pg_postmaster_start_time()"), started)

	t.Log(c.CLI(t, c.Nodes[0], "stop", "shop"))
	c.CLI(t, c.Nodes[0], "env", "set", "shop", "CURRENCY=USD")
	killLeader()
	staysStopped(t, c, "shop", o.Engines...)
	t.Log(c.CLI(t, c.Nodes[0], "status", "shop"), c.CLI(t, c.Nodes[0], "start", "shop"))
	c.AwaitServing(t, harness.Host("shop"), path("SELECT string_agg(version, ' ') FROM runs"), "v1")
	c.AwaitServing(t, harness.Host("shop"), path("SELECT string_agg(version, ' ') FROM hooks"), "v1")
}

// A stopped project is backed up with its data, is still stopped after a restore, and starts with that data.
func TestFaultsRestoreAStoppedProject(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]})
	n, image := c.Nodes[0], "kontiki-systemtest/stopped:"+strings.ToLower(c.ID)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	c.AwaitStatus(t, c.DeployImage(t, "store", image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	if _, err := harness.Get(n, harness.Host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	t.Log(c.CLI(t, n, "restart", "store"))
	c.CLI(t, n, "stop", "store")
	n.Stop(t)
	n.Start(t)
	c.AwaitReady(t, n)
	staysStopped(t, c, "store", "")

	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	c.CLI(t, n, "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(n.Run(t, "backup", "key", key))))
	n.Stop(t)
	next, restored := c.RestoredOnDocker(t, file, "--identity-file", key)
	harness.Await(t, "the volume is restored", time.Minute, func() error {
		p, err := next.Client(t).Project(t.Context(), "store")
		if err == nil && (p.Restore.Active() || len(p.Volumes) != 1 || p.Volumes[0].Missing != "") {
			err = fmt.Errorf("the volumes are %+v", p.Volumes)
		}
		return err
	})
	staysStopped(t, next, "store", "")
	t.Log(next.CLI(t, restored, "status"), next.CLI(t, restored, "volume", "list", "store"))
	next.CLI(t, restored, "start", "store")
	next.AwaitServing(t, harness.Host("store"), "/read?path=/data/file", "kept")
}
