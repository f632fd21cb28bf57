//go:build faults

package systemtest

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"kontiki/fsm"
)

// addNote is a migration that counts its attempts, and lasts until the test inserts a row into gate.
const addNote = `from django.db import migrations, models

class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [
        migrations.RunSQL(["SELECT nextval('attempts')", "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.05); END LOOP; END $$"]),
        migrations.AddField("Order", "note", models.TextField(null=True)),
    ]
`

// Django with Celery, Redis and PostgreSQL is redeployed with a migration and rolled back under load, and the leader is
// killed during each. No request fails, no task is lost, and neither datastore is restarted. A backup is then restored
// on new hosts.
func TestDjangoRedeployRollbackAndRestore(t *testing.T) {
	if !inNamespace(t) {
		return
	}
	const ssd = "KONTIKI_LABELS=disk=ssd" // selects the node of the datastores, which the worker avoids
	o := separateHosts(t, 3)
	o.env = func(n *node) []string { return map[string][]string{"n1": {ssd}}[n.name] }
	for _, engine := range o.engines {
		importImage(t, engine, "django") // any node may build
	}
	importImage(t, o.engines[0], "postgres")
	importImage(t, o.engines[0], "redis")
	a := newApplication(t, startCluster(t, 3, o), o.engines, "django")
	site := host(a.project)
	query := func(sql string) string {
		t.Helper()
		got, err := get(a.leader(t), site, "/sql?q="+url.QueryEscape(sql))
		if err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return got
	}
	awaitQuery := func(sql, want string) {
		t.Helper()
		await(t, sql, time.Minute, func() error {
			if got := query(sql); got != want {
				time.Sleep(200 * time.Millisecond) // leave the CPU to the application
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
	}
	// Each request for the home page creates an order, and a task that records the worker's version in it.
	runs := func(version string) {
		t.Helper()
		await(t, "the worker runs "+version, time.Minute, func() error {
			a.serves(t, site, "/", version)
			last := query("SELECT max(id) FROM shop_order")
			awaitQuery("SELECT count(*) FROM shop_order WHERE shipped_by IS NULL AND id <= "+last, "0")
			if got := query("SELECT shipped_by FROM shop_order WHERE id = " + last); got != version {
				return fmt.Errorf("it runs %s", got)
			}
			return nil
		})
	}
	deploy := []string{"deploy", a.dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"}

	first := a.ends(t, a.start(t, deploy...), fsm.StatusActive)
	runs("v1")
	if worker, redis := a.process(t, "worker"), a.process(t, "redis"); worker.node == redis.node {
		t.Fatalf("the worker and Redis both run on %s", redis.node)
	}
	checkDatastores := a.keepsRunning(t, "db", "redis")
	started := query("SELECT pg_postmaster_start_time()")
	users := probe(t, a.cluster, a.project, 3, 250*time.Millisecond)
	users.allow("v1", "v2")

	a.edit(t, "VERSION", "v1", "v2")
	a.edit(t, "shop/models.py", "", "    note = models.TextField(null=True)\n")
	a.edit(t, "shop/migrations/0002_note.py", "", addNote)
	second := a.start(t, deploy...)
	awaitQuery("SELECT is_called FROM attempts", "True")
	leader := a.leader(t)
	leader.kill(t)
	t.Logf("killed %s during the migration", leader.name)
	query("INSERT INTO gate VALUES (true) RETURNING open")
	leader.start(t)
	a.ends(t, second, fsm.StatusActive)
	runs("v2")

	leader = a.leader(t)
	back := a.start(t, "rollback")
	leader.kill(t)
	t.Logf("killed %s during the rollback", leader.name)
	if d, err := a.client(t, a.leader(t)).Deployment(t.Context(), back.ID); err != nil || d.RollbackOf != first.ID || d.Status == fsm.StatusActive {
		t.Fatalf("want a rollback to %s in progress, got %+v, %v", first.ID, d, err)
	}
	leader.start(t)
	a.ends(t, back, fsm.StatusActive)
	runs("v1")

	users.rest(t)
	requests := users.check(t)
	t.Logf("%d requests", requests)
	runs("v1")
	if orders, _ := strconv.Atoi(query("SELECT count(*) FROM shop_order")); orders < requests {
		t.Errorf("%d requests created %d orders", requests, orders)
	}
	awaitQuery("SELECT last_value FROM attempts", "1")
	awaitQuery("SELECT pg_postmaster_start_time()", started)
	checkDatastores()

	const checksum = "SELECT md5(string_agg(concat(id, shipped_by, note), ' ' ORDER BY id)) FROM shop_order"
	want := query(checksum)
	dir := runDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.cli(t, "backup", file, "--volumes", "--recipient", a.cli(t, "backup", "key", key))
	for _, n := range a.nodes {
		n.stop(t)
	}
	a.restore(t, file, key, nil, []string{ssd})
	await(t, "the restored application responds", 2*time.Minute, func() error {
		_, err := get(a.nodes[0], site, "/sql?q="+url.QueryEscape(checksum))
		return err
	})
	if got := query(checksum); got != want {
		t.Errorf("the checksum of the restored orders is %s, want %s", got, want)
	}
	runs("v1")
}

// restore replaces the application's cluster with one that is restored from a backup, on hosts with empty engines. It has
// one node for each environment.
func (a *application) restore(t *testing.T, file, key string, envs ...[]string) {
	t.Helper()
	o := separateHosts(t, len(envs))
	c := &cluster{id: a.id, token: a.token, trust: a.trust}
	t.Cleanup(func() { c.end(t) })
	for i, env := range envs {
		name := fmt.Sprint("restored", i+1)
		n := c.addNode(t, filepath.Join(runDir(t), name), name)
		n.env = env
		c.placeOn(n, o.hosts[i])
		c.onDocker(t, n, o.engines[i])
		if i == 0 {
			n.run(t, append([]string{"restore", file, "--identity-file", key}, n.flags()...)...)
		} else {
			c.join(t, n)
		}
		n.start(t)
		c.awaitReady(t, n)
	}
	a.cluster, a.engines = c, o.engines
	a.logContainersOnFailure(t)
}
