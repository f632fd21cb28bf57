//go:build faults

package systemtest

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/backup"
	projectbackup "kontiki/internal/backup/project"
	"kontiki/internal/engine/docker/dockertest"
)

// backUp creates a backup with volume data, and returns the arguments that read it.
func (c *cluster) backUp(t *testing.T) []string {
	t.Helper()
	file, key := filepath.Join(t.TempDir(), "cluster.age"), filepath.Join(t.TempDir(), "key")
	c.kontiki(t, c.nodes[0], "backup", file, "--volumes", "--recipient", strings.TrimSpace(string(c.nodes[0].run(t, "backup", "key", key))))
	return []string{file, "--identity-file", key}
}

// The node is killed at every fault point while it stores snapshots in S3, and is then lost. A backup that is older than
// all snapshots, their keys and one of the projects restores the newest data.
func TestSnapshotsInS3OutliveTheCluster(t *testing.T) {
	t.Parallel()
	points := []string{"snapshot.s3.upload.after", "snapshot.s3.catalog.before", "snapshot.s3.report.before", "snapshot.s3.collect.before", "snapshot.s3.expire.before"}
	kills := map[string]string{}
	for _, point := range points {
		kills[point] = "kill"
	}
	db := startDatabase(t, startCluster(t, 1, options{engines: machine[:1], env: func(n *node) []string { return n.faultEnv(t, kills) }}), api.Spec{})
	n := db.owner
	objects := db.storeSnapshotsInS3(t, "127.0.0.1")
	backup := db.backUp(t)

	acknowledged, stopWriting := writeRows(t, db.cluster, n)
	var before int64
	for _, point := range points[:3] {
		before = awaitWrites(t, acknowledged)
		db.crash(t, n, point, func() { db.snapshot(t) }, func() {})
		db.awaitS3(t, "db")
	}
	stopWriting()
	db.crash(t, n, points[3], func() { db.kontiki(t, n, "volume", "delete-snapshot", "db", "1", "--yes") }, func() {})
	db.kontiki(t, n, "secrets", "rotate", "--yes")
	wantText(t, db.kontiki(t, n, "volume", "list", "db"), "S3")

	image := "kontiki-systemtest/volume:" + strings.ToLower(db.id)
	dockertest.Load(t, "", dockertest.Image{Tag: image, Ports: []string{"8080/tcp"}, Volumes: []string{"/data"}, Labels: map[string]string{"of": image}})
	for _, project := range []string{"deleted", "later"} {
		db.ends(t, db.cluster.image(t, project, image, api.Spec{Health: quick()}), fsm.StatusActive)
		if _, err := get(n, host(project), "/write?path=/data/file&text=kept"); err != nil {
			t.Fatal(err)
		}
		wantText(t, db.kontiki(t, n, "volume", "snapshot", project, "--max-pause", "1m"), "Copies: n1, S3")
	}
	db.crash(t, n, points[4], func() {
		if err := db.client(t).DeleteProject(t.Context(), "deleted"); err != nil {
			t.Fatal(err)
		}
	}, func() {})
	await(t, "the deleted project is marked", time.Minute, func() error {
		if !slices.ContainsFunc(objects(), func(key string) bool { return strings.HasSuffix(key, "/deleted") }) {
			return fmt.Errorf("the bucket has %q", objects())
		}
		return nil
	})

	n.kill(t)
	dockerWords(t, append([]string{"rm", "-f"}, db.containers(t, "kontiki.node="+n.name)...)...)
	former := objects()
	db.cluster, db.owner = db.restoredOnDocker(t, backup[0], backup[1:]...)
	db.wantRows(t, before, acknowledged.Load()+1)
	if _, err := db.client(t).Volumes(t.Context(), "deleted"); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("the deleted project: %v", err)
	}
	if number := db.snapshot(t); number != 5 { // snapshot 4 follows the recovery
		t.Errorf("the restored cluster's first manual snapshot has the number %d", number)
	}
	db.awaitS3(t, "db")
	db.kontiki(t, db.owner, "volume", "delete-snapshot", "db", "2", "--yes")

	await(t, "the volume of the later project is restored", 2*time.Minute, func() error {
		volumes, err := db.client(t).Volumes(t.Context(), "later")
		if err == nil && (len(volumes.Items) != 1 || volumes.Items[0].Lost()) {
			err = fmt.Errorf("the volumes are %+v", volumes.Items)
		}
		return err
	})
	db.ends(t, db.cluster.image(t, "later", image, api.Spec{Health: quick()}), fsm.StatusActive)
	db.serves(t, host("later"), "/read?path=/data/file", "kept")
	now := objects()
	if i := slices.IndexFunc(former, func(key string) bool { return !slices.Contains(now, key) }); i >= 0 {
		t.Errorf("the restored cluster has deleted %s", former[i])
	}
}

// A Compose application is deleted and restored with its newest snapshot, while a site keeps serving. Then both are
// restored into another cluster, with the data in the backup.
func TestProjectRestore(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	const point = "project.import.before"
	o := separateHosts(t, 1)
	o.unprivileged, o.env = false, func(n *node) []string { return n.faultEnv(t, map[string]string{point: "kill"}) }
	c := startCluster(t, 1, o)
	n := c.nodes[0]
	c.storeSnapshotsInS3(t, dockertest.LANGateway.String())
	shop, in := shopTree(t)("v1", "CREATE TABLE orders (id serial, shipped_by text); CREATE TABLE notes (body text)"),
		api.Deploy{Spec: api.Spec{Snapshots: noSnapshots(), Env: map[string]string{"CURRENCY": "EUR", "API_KEY": "hunter2", "POSTGRES_IMAGE": postgresImage(t, c, o.engines[0])}}}
	c.ends(t, c.upload(t, "shop", shop, in), fsm.StatusActive)
	c.ends(t, c.upload(t, "site", dockertest.Tree(t, map[string][]byte{"index.html": []byte("site")}), api.Deploy{}), fsm.StatusActive)
	sql := func(c *cluster, query, want string) {
		t.Helper()
		await(t, query, 3*time.Minute, func() error {
			got, err := get(c.nodes[0], host("shop"), "/sql?q="+url.QueryEscape(query))
			if err == nil && got != want {
				t.Fatalf("%s returns %q, want %q", query, got, want)
			}
			return err
		})
	}
	const notes = "SELECT string_agg(body, ' ' ORDER BY body) FROM notes"
	sql(c, "INSERT INTO notes VALUES ('backup') RETURNING body", "backup")
	backup := c.backUp(t)
	sql(c, "INSERT INTO notes VALUES ('snapshot') RETURNING body", "snapshot")
	c.kontiki(t, n, "volume", "snapshot", "shop", "--max-pause", "1m")
	restore := func(project string, flags ...string) []string {
		return slices.Concat([]string{"projects", "restore", project, "--yes"}, backup, flags)
	}
	connected := append(restore("shop"), "--server", c.url(n), "--token", c.token, "--ca", c.fingerprint)
	wantText(t, n.refused(t, 1, connected...), "already exists")
	c.kontiki(t, n, "projects", "delete", "shop", "--yes")

	n.arm(t, point)
	interrupted := n.command(t, connected...)
	if err := interrupted.Start(); err != nil {
		t.Fatal(err)
	}
	n.awaitFired(t, point)
	<-n.ended
	_, _ = interrupted.Process.Kill(), interrupted.Wait() // it retries the dead node
	n.start(t)
	c.awaitReady(t, n)
	out := c.kontiki(t, n, restore("shop")...)
	t.Log(out)
	wantText(t, out, "from snapshot 1")
	sql(c, notes, "backup snapshot")
	c.serves(t, host("shop"), "/settings", "EUR hunter2 <nil>")
	c.serves(t, host("site"), "/", "site")
	c.ends(t, c.upload(t, "shop", shop, in), fsm.StatusActive)
	sql(c, notes, "backup snapshot")
	n.stop(t)

	o = separateHosts(t, 1)
	o.unprivileged = false // the commands must be able to read the backup
	other := startCluster(t, 1, o)
	n = other.nodes[0]
	wantText(t, n.refused(t, 1, append(restore("shop"), "--server", other.url(n), "--token", other.token, "--ca", other.fingerprint)...), "backup_credential", "--no-snapshots")
	wantText(t, other.kontiki(t, n, restore("shop", "--no-snapshots")...), "restored from the backup")
	other.restoreProjectTwice(t, "site", backup[0], backup[2])
	sql(other, notes, "backup")
	other.serves(t, host("shop"), "/settings", "EUR hunter2 <nil>")
	other.serves(t, host("site"), "/", "site")
}

// restoreProjectTwice restores a project like a client that retries because it has missed the response.
func (c *cluster) restoreProjectTwice(t *testing.T, project, file, keyFile string) {
	t.Helper()
	key, err := os.ReadFile(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	with, err := backup.With("", string(key))
	if err != nil {
		t.Fatal(err)
	}
	archive, err := projectbackup.Open(projectbackup.Options{File: file, With: with, Project: project})
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Stop()
	for i := range 2 {
		if _, err = archive.Seek(0, io.SeekStart); err == nil {
			_, err = c.client(t).RestoreProject(client.WithKey(t.Context(), "restore"), project, archive, archive.Size)
		}
		if err != nil {
			t.Fatalf("attempt %d: %v", i+1, err)
		}
	}
}
