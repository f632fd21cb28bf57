//go:build faults

package systemtest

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
)

// staysStopped runs a full reconciliation pass, and checks that it neither starts a project nor raises an alert about it.
func (c *cluster) staysStopped(t *testing.T, project string, engines ...string) {
	t.Helper()
	n := c.leader(t)
	c.kontiki(t, n, "reconcile")
	c.unavailable(t, project)
	for _, engine := range engines {
		if found := dockertest.Containers(t, engine, "kontiki.cluster="+c.id, "kontiki.role=app"); len(found) > 0 {
			t.Fatalf("the stopped project has containers: %v", found)
		}
	}
	if out := c.kontiki(t, n, "reconcile", "--dry-run"); strings.Contains(out, project) {
		t.Fatalf("the leader would change the stopped project:\n%s", out)
	}
	if out := c.kontiki(t, n, "alerts"); strings.Contains(out, "project "+project) {
		t.Fatalf("the stopped project has an alert:\n%s", out)
	}
}

// A Compose application is scaled, restarted and edited under load, and the leader is killed during the restart. No request
// fails, no migration runs, and the database keeps running. Stopped, it outlasts another kill, and starts with its data.
func TestFaultsOperateComposeWithLeaderKills(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	o := separateHosts(t, 3)
	c := startCluster(t, 3, o)
	in := api.Deploy{Spec: api.Spec{Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2", "POSTGRES_IMAGE": postgresImage(t, c, o.engines[0])}}}
	c.ends(t, c.upload(t, "shop", shopTree(t)("v1", "CREATE TABLE orders (id serial, shipped_by text)"), in), fsm.StatusActive)
	c.serves(t, host("shop"), "/", "v1")
	path := func(query string) string { return "/sql?q=" + url.QueryEscape(query) }
	started, err := get(c.nodes[0], host("shop"), path("SELECT pg_postmaster_start_time()"))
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
		leader := c.leader(t)
		leader.kill(t)
		c.leader(t)
		leader.start(t)
		c.awaitReady(t, leader)
	}

	users := probe(t, c, "shop", 3, 50*time.Millisecond)
	users.allow("v1")
	t.Log(c.kontiki(t, c.nodes[1], "scale", "shop", "web=4", "worker=2"))
	restart := queued(c.client(t).Restart(t.Context(), "shop", "web"))
	await(t, "the restart leaves the queue", time.Minute, func() error {
		if d, err := c.client(t).Deployment(t.Context(), restart.ID); err != nil || d.Status == fsm.StatusQueued {
			return fmt.Errorf("it is %s, %v", d.Status, err)
		}
		return nil
	})
	killLeader()
	wantServices(c.ends(t, restart, fsm.StatusActive), "db#1 migrate#1 web#3 web#3 web#3 web#3 worker#1 worker#2")
	edit := api.UpdateServices{Services: []fsm.ServiceUpdate{{Name: "web", Replicas: ptr(fsm.Replicas(1))}, {Name: "worker", Resources: &fsm.Resources{Memory: 64 << 20}}}}
	wantServices(c.ends(t, queued(c.client(t).UpdateServices(t.Context(), "shop", edit)), fsm.StatusActive), "db#1 migrate#1 web#3 worker#4 worker#4")
	await(t, "the worker's memory limit is measured", 2*time.Minute, func() error {
		found, err := c.client(t).Replicas(t.Context(), "shop")
		if err != nil || len(found.Items) != 4 || found.Items[3].MemoryLimit != 64<<20 || found.Items[3].Memory == nil {
			return fmt.Errorf("%+v, %v", found, err)
		}
		return nil
	})
	t.Logf("%d requests\n%s", users.check(t), c.kontiki(t, c.nodes[2], "ps"))
	c.serves(t, host("shop"), path("SELECT pg_postmaster_start_time()"), started)

	t.Log(c.kontiki(t, c.nodes[0], "stop", "shop"))
	c.kontiki(t, c.nodes[0], "env", "set", "shop", "CURRENCY=USD")
	killLeader()
	c.staysStopped(t, "shop", o.engines...)
	t.Log(c.kontiki(t, c.nodes[0], "status", "shop"), c.kontiki(t, c.nodes[0], "start", "shop"))
	c.serves(t, host("shop"), path("SELECT string_agg(version, ' ') FROM runs"), "v1")
	c.serves(t, host("shop"), path("SELECT string_agg(version, ' ') FROM hooks"), "v1")
}

// A stopped project is backed up with its data, is still stopped after a restore, and starts with that data.
func TestFaultsRestoreAStoppedProject(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, options{engines: machine[:1]})
	n, image := c.nodes[0], "kontiki-systemtest/stopped:"+strings.ToLower(c.id)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	c.ends(t, c.image(t, "store", image, api.Spec{Health: quick()}), fsm.StatusActive)
	if _, err := get(n, host("store"), "/write?path=/data/file&text=kept"); err != nil {
		t.Fatal(err)
	}
	t.Log(c.kontiki(t, n, "restart", "store"))
	c.kontiki(t, n, "stop", "store")
	n.stop(t)
	n.start(t)
	c.awaitReady(t, n)
	c.staysStopped(t, "store", "")

	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	c.kontiki(t, n, "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(n.run(t, "backup", "key", key))))
	n.stop(t)
	next, restored := c.restoredOnDocker(t, file, "--identity-file", key)
	next.staysStopped(t, "store", "")
	t.Log(next.kontiki(t, restored, "status"), next.kontiki(t, restored, "volume", "list", "store"))
	next.kontiki(t, restored, "start", "store")
	next.serves(t, host("store"), "/read?path=/data/file", "kept")
}
