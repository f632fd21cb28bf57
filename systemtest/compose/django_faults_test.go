//go:build faults

package compose

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/systemtest/harness"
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
	if !harness.InNamespace(t) {
		return
	}
	const ssd = "KONTIKI_LABELS=disk=ssd" // selects the node of the datastores, which the worker avoids
	o := harness.SeparateHosts(t, 3)
	o.Env = func(n *harness.Node) []string { return map[string][]string{"n1": {ssd}}[n.Name] }
	for _, engine := range o.Engines {
		harness.ImportImage(t, engine, "django") // any node may build
	}
	harness.ImportImage(t, o.Engines[0], "postgres")
	harness.ImportImage(t, o.Engines[0], "redis")
	a := harness.NewApplication(t, harness.StartCluster(t, 3, o), o.Engines, "django")
	site := harness.Host(a.Project)
	query := func(sql string) string {
		t.Helper()
		got, err := harness.Get(a.Leader(t), site, "/sql?q="+url.QueryEscape(sql))
		if err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
		return got
	}
	awaitQuery := func(sql, want string) {
		t.Helper()
		harness.Await(t, sql, time.Minute, func() error {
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
		harness.Await(t, "the worker runs "+version, time.Minute, func() error {
			a.AwaitServing(t, site, "/", version)
			last := query("SELECT max(id) FROM shop_order")
			awaitQuery("SELECT count(*) FROM shop_order WHERE shipped_by IS NULL AND id <= "+last, "0")
			if got := query("SELECT shipped_by FROM shop_order WHERE id = " + last); got != version {
				return fmt.Errorf("it runs %s", got)
			}
			return nil
		})
	}
	deploy := []string{"deploy", a.Dir, "--file", "compose.yaml", "--env", "POSTGRES_PASSWORD=hunter2"}

	first := a.AwaitStatus(t, a.Start(t, deploy...), fsm.StatusActive)
	runs("v1")
	if worker, redis := a.Process(t, "worker"), a.Process(t, "redis"); worker.Node == redis.Node {
		t.Fatalf("the worker and Redis both run on %s", redis.Node)
	}
	checkDatastores := a.KeepsRunning(t, "db", "redis")
	started := query("SELECT pg_postmaster_start_time()")
	users := harness.Probe(t, a.Cluster, a.Project, 3, 250*time.Millisecond)
	users.Allow("v1", "v2")

	a.Edit(t, "VERSION", "v1", "v2")
	a.Edit(t, "shop/models.py", "", "    note = models.TextField(null=True)\n")
	a.Edit(t, "shop/migrations/0002_note.py", "", addNote)
	second := a.Start(t, deploy...)
	awaitQuery("SELECT is_called FROM attempts", "True")
	leader := a.Leader(t)
	leader.Kill(t)
	t.Logf("killed %s during the migration", leader.Name)
	query("INSERT INTO gate VALUES (true) RETURNING open")
	leader.Start(t)
	a.AwaitStatus(t, second, fsm.StatusActive)
	runs("v2")

	leader = a.Leader(t)
	back := a.Start(t, "rollback")
	leader.Kill(t)
	t.Logf("killed %s during the rollback", leader.Name)
	if d, err := a.Client(t, a.Leader(t)).Deployment(t.Context(), back.ID); err != nil || d.RollbackOf != first.ID || d.Status == fsm.StatusActive {
		t.Fatalf("want a rollback to %s in progress, got %+v, %v", first.ID, d, err)
	}
	leader.Start(t)
	a.AwaitStatus(t, back, fsm.StatusActive)
	runs("v1")

	users.Rest(t)
	requests := users.Check(t)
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
	dir := harness.RunDir(t)
	file, key := filepath.Join(dir, "cluster.age"), filepath.Join(dir, "key")
	a.CLI(t, "backup", file, "--volumes", "--recipient", a.CLI(t, "backup", "key", key))
	for _, n := range a.Nodes {
		n.Stop(t)
	}
	a.Restore(t, file, key, nil, []string{ssd})
	harness.Await(t, "the restored application responds", 2*time.Minute, func() error {
		_, err := harness.Get(a.Nodes[0], site, "/sql?q="+url.QueryEscape(checksum))
		return err
	})
	if got := query(checksum); got != want {
		t.Errorf("the checksum of the restored orders is %s, want %s", got, want)
	}
	runs("v1")
}
