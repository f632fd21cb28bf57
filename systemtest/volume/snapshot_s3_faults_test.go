//go:build faults

package volume

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// The node is killed at every fault point while it stores snapshots in S3, and is then lost. A backup that is older than
// all snapshots, their keys and one of the projects restores the newest data.
func TestSnapshotsInS3OutliveTheCluster(t *testing.T) {
	t.Parallel()
	points := []string{"snapshot.s3.upload.after", "snapshot.s3.catalog.before", "snapshot.s3.report.before", "snapshot.s3.collect.before", "snapshot.s3.expire.before"}
	kills := map[string]string{}
	for _, point := range points {
		kills[point] = "kill"
	}
	db := harness.StartDatabase(t, harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1], Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }}), api.Spec{})
	n := db.Owner
	objects := db.StoreSnapshotsInS3(t, "127.0.0.1")
	backup := db.BackUp(t)

	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, n)
	var before int64
	for _, point := range points[:3] {
		before = harness.AwaitWrites(t, acknowledged)
		crashDatabase(t, db, n, point, func() { takeSnapshot(t, db) }, func() {})
		db.AwaitS3(t, "db")
	}
	stopWriting()
	crashDatabase(t, db, n, points[3], func() { db.CLI(t, n, "volume", "delete-snapshot", "db", "1", "--yes") }, func() {})
	db.CLI(t, n, "secrets", "rotate", "--yes")
	harness.WantText(t, db.CLI(t, n, "volume", "list", "db"), "S3")

	image := "kontiki-systemtest/volume:" + strings.ToLower(db.ID)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	for _, project := range []string{"deleted", "later"} {
		db.AwaitStatus(t, db.Cluster.DeployImage(t, project, image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
		if _, err := harness.Get(n, harness.Host(project), "/write?path=/data/file&text=kept"); err != nil {
			t.Fatal(err)
		}
		harness.WantText(t, db.CLI(t, n, "volume", "snapshot", project, "--max-pause", "1m"), "Copies: n1, S3")
	}
	crashDatabase(t, db, n, points[4], func() {
		if err := db.Client(t).DeleteProject(t.Context(), "deleted"); err != nil {
			t.Fatal(err)
		}
	}, func() {})
	harness.Await(t, "the deleted project is marked", time.Minute, func() error {
		if !slices.ContainsFunc(objects(), func(key string) bool { return strings.HasSuffix(key, "/deleted") }) {
			return fmt.Errorf("the bucket has %q", objects())
		}
		return nil
	})

	n.Kill(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, db.Containers(t, "kontiki.node="+n.Name)...)...)
	former := objects()
	db.Cluster, db.Owner = db.RestoredOnDocker(t, backup[0], backup[1:]...)
	db.WantRows(t, before, acknowledged.Load()+1)
	if _, err := db.Client(t).Volumes(t.Context(), "deleted"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("the deleted project: %v", err)
	}
	if number := takeSnapshot(t, db); number != 5 { // snapshot 4 follows the recovery
		t.Errorf("the restored cluster's first manual snapshot has the number %d", number)
	}
	db.AwaitS3(t, "db")
	db.CLI(t, db.Owner, "volume", "delete-snapshot", "db", "2", "--yes")

	harness.Await(t, "the volume of the later project is restored", 2*time.Minute, func() error {
		volumes, err := db.Client(t).Volumes(t.Context(), "later")
		if err == nil && (len(volumes.Items) != 1 || volumes.Items[0].Lost()) {
			err = fmt.Errorf("the volumes are %+v", volumes.Items)
		}
		return err
	})
	db.AwaitStatus(t, db.Cluster.DeployImage(t, "later", image, api.Spec{Health: harness.QuickHealthCheck()}), fsm.StatusActive)
	db.AwaitServing(t, harness.Host("later"), "/read?path=/data/file", "kept")
	now := objects()
	if i := slices.IndexFunc(former, func(key string) bool { return !slices.Contains(now, key) }); i >= 0 {
		t.Errorf("the restored cluster has deleted %s", former[i])
	}
}

// deleteObject deletes what a request has uploaded to S3.
func deleteObject(t *testing.T, upload *http.Request) {
	remove, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+upload.Host+upload.URL.Path, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	res, err := http.DefaultClient.Do(remove)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
}

// The cluster is lost, and so is a pack of the database's newest snapshot. The error has a command that restores the database.
func TestRestoreWithALostPack(t *testing.T) {
	t.Parallel()
	db := harness.StartDatabase(t, harness.StartCluster(t, 1, harness.Options{Engines: harness.SharedEngine[:1]}), api.Spec{})
	n := db.Owner
	var largest atomic.Pointer[http.Request] // upload
	db.StoreSnapshotsInS3(t, "127.0.0.1", func(r *http.Request) {
		if old := largest.Load(); r.Method == http.MethodPut && (old == nil || r.ContentLength > old.ContentLength) {
			largest.Store(r)
		}
	})
	backup := db.BackUp(t)
	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, n)
	before := harness.AwaitWrites(t, acknowledged)
	intact := takeSnapshot(t, db)
	db.AwaitS3(t, "db")
	largest.Store(nil)
	harness.AwaitWrites(t, acknowledged)
	stopWriting()
	takeSnapshot(t, db)
	db.AwaitS3(t, "db")
	n.Kill(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, db.Containers(t, "kontiki.node="+n.Name)...)...)
	deleteObject(t, largest.Load())

	db.Cluster, db.Owner = db.RestoredOnDocker(t, backup[0], backup[1:]...)
	command := fmt.Sprint("volume restore db --snapshot ", intact)
	harness.Await(t, "the error names the intact snapshot", 2*time.Minute, func() error {
		if out := db.CLI(t, db.Owner, "volume", "list", "db"); !strings.Contains(out, "kontiki "+command+")") {
			return fmt.Errorf("the volumes are:\n%s", out)
		}
		return nil
	})
	t.Log(db.CLI(t, db.Owner, "volume", "list", "db"), db.CLI(t, db.Owner, strings.Fields(command+" --yes")...))
	db.WantRows(t, before, acknowledged.Load()+1)
}

// A Compose application is deleted and restored with its newest snapshot, while a site keeps serving. Then both are
// restored into another cluster, with the data in the backup.
func TestProjectRestore(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const point = "project.import.before"
	o := harness.SeparateHosts(t, 1)
	o.Unprivileged, o.Env = false, func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "kill"}) }
	c := harness.StartCluster(t, 1, o)
	n := c.Nodes[0]
	c.StoreSnapshotsInS3(t, dockertest.LANGateway.String())
	shop, in := harness.ShopTree(t)("v1", "CREATE TABLE orders (id serial, shipped_by text); CREATE TABLE notes (body text)"),
		api.Deploy{Spec: api.Spec{Snapshots: harness.NoSnapshots(), Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2", "POSTGRES_IMAGE": harness.PostgresImage(t, c, o.Engines[0])}}}
	c.AwaitStatus(t, c.DeployUpload(t, "shop", shop, in), fsm.StatusActive)
	c.AwaitStatus(t, c.DeployUpload(t, "site", dockertest.Tree(t, map[string][]byte{"index.html": []byte("site")}), api.Deploy{}), fsm.StatusActive)
	sql := func(c *harness.Cluster, query, want string) {
		t.Helper()
		harness.Await(t, query, 3*time.Minute, func() error {
			got, err := harness.Get(c.Nodes[0], harness.Host("shop"), "/sql?q="+url.QueryEscape(query))
			if err == nil && got != want {
				t.Fatalf("%s returns %q, want %q", query, got, want)
			}
			return err
		})
	}
	const notes = "SELECT string_agg(body, ' ' ORDER BY body) FROM notes"
	sql(c, "INSERT INTO notes VALUES ('backup') RETURNING body", "backup")
	backup := c.BackUp(t)
	sql(c, "INSERT INTO notes VALUES ('snapshot') RETURNING body", "snapshot")
	c.CLI(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	restore := func(project string, flags ...string) []string {
		return slices.Concat([]string{"projects", "restore", project, "--yes"}, backup, flags)
	}
	connected := append(restore("shop"), "--server", c.URL(n), "--token", c.Token, "--ca", c.Fingerprint)
	harness.WantText(t, n.Refused(t, 1, connected...), "already exists")
	c.CLI(t, n, "projects", "delete", "shop", "--yes")

	n.Arm(t, point)
	interrupted := n.Command(t, connected...)
	if err := interrupted.Start(); err != nil {
		t.Fatal(err)
	}
	n.AwaitFired(t, point)
	<-n.Ended
	_, _ = interrupted.Process.Kill(), interrupted.Wait() // it retries the dead node
	n.Start(t)
	c.AwaitReady(t, n)
	out := c.CLI(t, n, restore("shop")...)
	t.Log(out)
	harness.WantText(t, out, "from snapshot 1")
	sql(c, notes, "backup snapshot")
	c.AwaitServing(t, harness.Host("shop"), "/settings", "EUR hunter2 <nil>")
	c.AwaitServing(t, harness.Host("site"), "/", "site")
	c.AwaitStatus(t, c.DeployUpload(t, "shop", shop, in), fsm.StatusActive)
	sql(c, notes, "backup snapshot")
	n.Stop(t)

	o = harness.SeparateHosts(t, 1)
	o.Unprivileged = false // the commands must be able to read the backup
	other := harness.StartCluster(t, 1, o)
	n = other.Nodes[0]
	harness.WantText(t, n.Refused(t, 1, append(restore("shop"), "--server", other.URL(n), "--token", other.Token, "--ca", other.Fingerprint)...), "backup_credential", "--no-snapshots")
	harness.WantText(t, other.CLI(t, n, restore("shop", "--no-snapshots")...), "restored from the backup")
	restoreProjectTwice(t, other, "site", backup)
	sql(other, notes, "backup")
	other.AwaitServing(t, harness.Host("shop"), "/settings", "EUR hunter2 <nil>")
	other.AwaitServing(t, harness.Host("site"), "/", "site")
}
