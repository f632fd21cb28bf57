//go:build faults

package volume

import (
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

func (a archived) owner() *harness.Node { return a.Node(a.Process(a.t, "db").Node) }

// The node is killed during a base backup and during a recovery. The database is then restored from an ordinary snapshot and from a
// backup, neither of which has paused it. Finally the cluster is lost twice. Its successor replays the WAL in S3, whether the
// backup or a snapshot is the newest copy. In the end, only the volume is lost.
func TestPointInTimeRecoveryOutlivesTheCluster(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const backupPoint, replayPoint = "snapshot.backup.stop.before", "snapshot.replay.started"
	o := harness.SeparateHosts(t, 1)
	o.Unprivileged, o.Env = false, func(n *harness.Node) []string {
		return n.FaultEnv(t, map[string]string{backupPoint: "kill", replayPoint: "kill"})
	}
	a := startArchived(t, o)
	n := a.Nodes[0]
	objects := a.StoreSnapshotsInS3(t, dockertest.LANGateway.String())
	a.create()
	keptRunning := a.KeepsRunning(t, "db")
	crash := func(point string, trigger func() error) (newest fsm.VolumeSnapshot) {
		n.Arm(t, point)
		if err := trigger(); err != nil {
			t.Fatal(err)
		}
		n.AwaitFired(t, point)
		<-n.Ended
		n.Start(t)
		a.AwaitReady(t, n)
		return a.AwaitS3(t, "shop")
	}
	a.insert(1, 10)
	online := crash(backupPoint, func() error {
		_, err := a.Client(t).CreateSnapshot(t.Context(), "shop", api.CreateSnapshot{})
		return err
	})
	if len(online.Bases) != 1 || online.Pause != 0 {
		t.Fatalf("the snapshot is %+v", online)
	}
	a.insert(11, 20)
	crash(replayPoint, func() error {
		_, err := a.Client(t).RecoverDatabase(t.Context(), "shop", "", api.RecoverDatabase{})
		return err
	})
	if got := a.CLI(t, "db", "inspect", "shop", "--", "-Atc", listOrders) + a.sql("shop", "SELECT count(*) FROM pg_replication_slots"); got != "{[1,21)}0" {
		t.Errorf("the recovered orders and the number of slots are %s", got)
	}
	keptRunning()

	a.CLI(t, "volume", "restore", "shop", "--snapshot", fmt.Sprint(online.Number), "--yes")
	a.wantOrders("shop", "{[1,11)}")
	a.awaitStatus("a range for the restored data", func(r api.DatabaseRecovery) bool { return len(r.Ranges) == 2 })
	a.AwaitS3(t, "shop")
	a.insert(21, 30)
	backup := a.BackUp(t)
	a.awaitCopy("S3", a.insert(31, 40))

	n.Kill(t)
	former := objects()
	a.Restore(t, backup[0], backup[2], nil)
	harness.ImportImage(t, a.Engines[0], "postgres", archivedImage)
	a.wantOrders("shop", "{[1,11),[21,41)}")
	if now := objects(); slices.ContainsFunc(former, func(key string) bool { return !slices.Contains(now, key) }) {
		t.Errorf("the restored cluster has deleted objects of %q", former)
	}

	backup = a.BackUp(t)
	a.CLI(t, "volume", "snapshot", "shop")
	a.AwaitS3(t, "shop")
	a.awaitCopy("S3", a.insert(41, 50))
	a.Nodes[0].Kill(t)
	lost := fsm.Now()
	a.Restore(t, backup[0], backup[2], nil)
	harness.ImportImage(t, a.Engines[0], "postgres", archivedImage)
	a.wantOrders("shop", "{[1,11),[21,51)}")
	a.awaitStatus("a range for the restored data", func(r api.DatabaseRecovery) bool { return len(r.Ranges) > 0 && r.Ranges[len(r.Ranges)-1].From > lost })
	a.awaitCopy("node "+a.Nodes[0].Name, a.insert(51, 60))

	a.insert(61, 70) // only the stop archives these
	a.CLI(t, "stop", "shop", "--yes")
	docker := func(args ...string) []string {
		return harness.DockerFields(t, append([]string{"--host", a.Engines[0]}, args...)...)
	}
	harness.Await(t, "the volumes are removed", time.Minute, func() error {
		docker("volume", "prune", "--force")
		if left := docker("volume", "ls", "--quiet", "--filter", "name=db-data"); len(left) > 0 {
			return fmt.Errorf("the engine has %s", left)
		}
		return nil
	})
	if a.Command(t, "start", "shop").Run() == nil {
		t.Fatal("the database has started without its volume")
	}
	var command string
	harness.Await(t, "the volume is missing", 3*time.Minute, func() error {
		volumes, err := a.Client(t).Volumes(t.Context(), "shop")
		if err != nil || volumes.Items[0].RollForward == "" {
			return fmt.Errorf("the volumes are %+v: %v", volumes, err)
		}
		command = volumes.Items[0].RollForward
		return nil
	})
	a.CLI(t, append(strings.Fields(command)[1:], "--yes")...)
	a.CLI(t, "start", "shop")
	a.wantOrders("shop", "{[1,11),[21,71)}")

	a.CLI(t, "projects", "delete", "shop", "--yes")
	harness.Await(t, "the project's WAL is removed", time.Minute, func() error {
		if left, err := os.ReadDir(a.Nodes[0].Data("wal")); err != nil || len(left) > 0 {
			return fmt.Errorf("the node has %v, %v", left, err)
		}
		return nil
	})
}

// loseCluster restores the cluster from a backup that predates the database that create starts, after that has committed
// ten orders that are only in its WAL.
func loseCluster(t *testing.T, beforeBackup, create func(archived)) archived {
	o := harness.SeparateHosts(t, 1)
	o.Unprivileged = false
	a := startArchived(t, o)
	a.StoreSnapshotsInS3(t, dockertest.LANGateway.String())
	beforeBackup(a)
	backup := a.BackUp(t)
	create(a)
	a.AwaitS3(t, "shop")
	a.awaitCopy("S3", a.insert(1, 10))
	a.Nodes[0].Kill(t)
	a.Restore(t, backup[0], backup[2], nil)
	return a
}

func (a archived) awaitVolume(what string, ok func(api.Volume) bool) {
	harness.Await(a.t, what, 3*time.Minute, func() error {
		volumes, err := a.Client(a.t).Volumes(a.t.Context(), "shop")
		if err != nil || len(volumes.Items) != 1 || !ok(volumes.Items[0]) {
			return fmt.Errorf("the volumes are %+v: %v", volumes, err)
		}
		return nil
	})
}

// provideImage loads the database's image, and waits until the volume is restored.
func (a archived) provideImage() {
	harness.ImportImage(a.t, a.Engines[0], "postgres", archivedImage)
	a.awaitVolume("the volume is restored", func(v api.Volume) bool { return v.Status == api.VolumeUnused })
}

// restoreOlderBackup is like loseCluster, but returns once the volume is restored.
func restoreOlderBackup(t *testing.T, beforeBackup, create func(archived)) archived {
	a := loseCluster(t, beforeBackup, create)
	a.awaitVolume("the restore waits for the database's image", func(v api.Volume) bool { return strings.Contains(v.RestoreError, "cannot pull") })
	harness.Await(t, "an alert", 3*time.Minute, func() error {
		if out, _ := a.Command(t, "alerts").Output(); !strings.Contains(string(out), "cannot pull") {
			return fmt.Errorf("the alerts are %s", out)
		}
		return nil
	})
	a.provideImage()
	return a
}

// The WAL cannot be replayed without the image, so the migration must wait until the user has followed the messages.
func TestPointInTimeRecoveryOfADatabaseWhoseImageWasBuilt(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const database = `volumes: {data: {}}
services:
  db:
    build: .
    healthcheck: {test: 'psql postgres://app:secret@db/app -c ""', interval: 1s, retries: 120}
    environment: {POSTGRES_USER: app, POSTGRES_PASSWORD: secret, KONTIKI_DATABASE_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    x-kontiki: {postgres: archived}
`
	const migration = `  migrate:
    image: ` + archivedImage + `
    entrypoint: [psql, "postgres://app:secret@db/app", -c, "INSERT INTO orders SELECT count(*) + 1 FROM orders"]
    depends_on: {db: {condition: service_healthy}}
    x-kontiki: {one_shot: true}
`
	dir := t.TempDir()
	deploy := func(compose string) []string {
		for name, content := range map[string]string{"compose.yaml": compose, "Dockerfile": "FROM " + archivedImage + "\nENV BUILT=1\n"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		return []string{"deploy", dir, "-f", "compose.yaml", "--project", "shop", "--yes"}
	}
	a := loseCluster(t, func(archived) {}, func(a archived) {
		a.CLI(t, deploy(database)...)
		a.createOrders()
	})
	a.provideImage()
	wantRefused := func(hint string) {
		t.Helper()
		cmd := a.Command(t, deploy(database+migration)...)
		cmd.Stderr = nil
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), hint) {
			t.Fatalf("the deployment returned %v:\n%s", err, out)
		}
	}
	wantRefused("deploy only the database")
	a.CLI(t, deploy(database)...)
	wantRefused("`kontiki db status shop db` prints")
	command := regexp.MustCompile(`db restore shop db --at \S+ --switch`).FindString(a.messages("db", "status", "shop", "db"))
	a.CLI(t, append(strings.Fields(command), "--yes")...)
	a.CLI(t, deploy(database+migration)...)
	a.wantOrders("shop", "{[1,12)}")
}

// No application starts without the database, and that has the commits from after its last snapshot.
func TestPointInTimeRecoveryOfADatabaseThatIsNewerThanTheBackup(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	dir := t.TempDir()
	app := attachedEngine{image: archivedImage, client: "true"}
	app.writeApplication(t, dir)
	deploy, add := []string{"deploy", dir, "--project", "shop", "--yes"}, "db add shop postgres --name db --reuse-volume"
	a := restoreOlderBackup(t, func(a archived) { a.CLI(t, deploy...) }, archived.create)

	app.client, app.migrate = `exec psql "$DATABASE_URL" -c "$1"`, "INSERT INTO orders VALUES (11)"
	app.writeApplication(t, dir)
	cmd := a.Command(t, deploy...)
	cmd.Stderr = nil
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), add) {
		t.Fatalf("the deployment returned %v:\n%s", err, out)
	}
	a.CLI(t, strings.Fields(add)...)
	a.CLI(t, deploy...)
	a.wantOrders("shop", "{[1,12)}")
}

func TestPointInTimeRecoveryOfAProjectThatIsNewerThanTheBackup(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	dir := t.TempDir()
	file := `services:
  db:
    image: ` + archivedImage + `
    environment: {POSTGRES_USER: app, POSTGRES_PASSWORD: secret, KONTIKI_DATABASE_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    x-kontiki: {postgres: archived}
volumes: {data: {}}
`
	if err := os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o644); err != nil {
		t.Fatal(err)
	}
	deploy := func(a archived) { a.CLI(t, "deploy", dir, "--project", "shop", "--yes") }
	a := restoreOlderBackup(t, func(archived) {}, func(a archived) {
		deploy(a)
		a.createOrders()
	})
	deploy(a)
	a.wantOrders("shop", "{[1,11)}")
}

// A database is moved, and its new node is lost. The failover recovers the commits after its last snapshot from the WAL on the other nodes,
// although its target is killed during the replay. In a second failover, the replay fails, and the commits are recovered on request.
func TestPointInTimeRecoveryAfterAMoveAndAFailover(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const replayPoint = "snapshot.replay.started"
	o := harness.SeparateHosts(t, 3)
	o.Unprivileged, o.Env = false, func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{replayPoint: "kill"}) }
	a := startArchived(t, o)
	a.create()
	first := a.owner()
	second, third := a.Others(first)[0], a.Others(first)[1]
	beforeMove := a.insert(1, 10)
	a.insert(11, 20)
	a.awaitCopy("node "+third.Name, beforeMove)
	a.CLI(t, "volume", "move", "shop", "--to", second.Name, "--yes")
	a.wantOrders("shop", "{[1,21)}")
	a.awaitStatus("a range on the new node", func(r api.DatabaseRecovery) bool { return len(r.Ranges) == 2 })
	lastCommit := a.insert(21, 30)
	a.awaitCopy("node "+first.Name, lastCommit)

	second.Kill(t)
	a.SetNodeTimeouts(t, "3s", "5s")
	a.AwaitState(t, second, fsm.NodeLost)
	harness.WantText(t, a.messages("node", "failover", second.Name, "--dry-run"), "forward to its last archived commit")
	third.Arm(t, replayPoint)
	if _, err := a.Client(t).StartFailover(t.Context(), "shop", api.StartFailover{From: second.Name, To: third.Name, Confirm: second.Name}); err != nil {
		t.Fatal(err)
	}
	third.AwaitFired(t, replayPoint)
	<-third.Ended
	third.Start(t)
	a.wantOrders("shop", "{[1,31)}")
	harness.WantText(t, a.messages("status", "shop"), "was rolled forward")
	if status := a.CLI(t, "db", "status", "shop"); !strings.Contains(status, "the node is lost") {
		t.Errorf("the status is\n%s", status)
	}
	a.wantRecovered(beforeMove, "{[1,11)}")

	second.Start(t)
	a.AwaitReady(t, second)
	a.awaitStatus("a range after the failover", func(r api.DatabaseRecovery) bool { return len(r.Ranges) == 3 })
	lastCommit = a.insert(31, 40)
	a.awaitCopy("node "+first.Name, lastCommit)
	a.awaitCopy("node "+second.Name, lastCommit)
	third.Kill(t)
	a.AwaitState(t, third, fsm.NodeLost)
	repair := damageWAL(t, "", first, second)
	failover := a.Command(t, "node", "failover", third.Name, "--yes")
	failover.Stderr = nil
	out, err := failover.CombinedOutput()
	_, hint, found := strings.Cut(string(out), "run: kontiki db restore ")
	if harness.WantText(t, string(out), "was not rolled forward", "no intact copy"); failover.ProcessState.ExitCode() != 1 || !found {
		t.Fatalf("the failover returned %v:\n%s", err, out)
	}
	a.wantOrders("shop", "{[1,31)}")
	repair()
	a.CLI(t, strings.Fields("db restore "+hint+" --yes")...)
	a.wantOrders("shop", "{[1,41)}")
}

// The newest snapshot is of the stopped database, and its node is lost before it has completed another. The failover starts from the
// snapshot before, and recovers the commits up to a damaged WAL file.
func TestPointInTimeFailoverAfterAStop(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const point = "snapshot.report.before"
	o := harness.SeparateHosts(t, 3)
	o.Unprivileged, o.Env = false, func(n *harness.Node) []string { return n.FaultEnv(t, map[string]string{point: "hold"}) }
	a := startArchived(t, o)
	a.create()
	owner := a.owner()
	others := a.Others(owner)
	archive := func(from, to int) {
		at := a.insert(from, to)
		for _, n := range others {
			a.awaitCopy("node "+n.Name, at)
		}
	}
	a.insert(1, 10)
	a.CLI(t, "stop", "shop", "--yes")
	a.CLI(t, "volume", "snapshot", "shop")
	harness.Await(t, "the snapshot is copied", time.Minute, func() error {
		all, err := a.Client(t).Snapshots(t.Context(), "shop")
		if err != nil || slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return len(v.Copies) < 3 }) {
			return fmt.Errorf("the snapshots are %+v: %v", all.Items, err)
		}
		return nil
	})
	owner.Arm(t, point)
	a.CLI(t, "start", "shop")
	owner.AwaitFired(t, point)
	archive(11, 15) // may be too soon to prove that it follows the snapshot
	archive(16, 20)
	intact, _ := filepath.Glob(others[0].Data("wal", "*", "*.wal")) // the pattern is valid
	archive(21, 30)
	owner.Kill(t)
	a.SetNodeTimeouts(t, "3s", "5s")
	a.AwaitState(t, owner, fsm.NodeLost)
	repair := damageWAL(t, filepath.Base(slices.Max(intact)), others...)
	failover := a.Command(t, "node", "failover", owner.Name, "--yes")
	failover.Stderr = nil
	out, err := failover.CombinedOutput()
	_, hint, found := strings.Cut(string(out), "run: kontiki db restore ")
	if harness.WantText(t, string(out), "was rolled forward", "rebuilt from snapshot", "no intact copy"); failover.ProcessState.ExitCode() != 1 || !found {
		t.Fatalf("the failover returned %v:\n%s", err, out)
	}
	a.wantOrders("shop", "{[1,21)}")
	repair()
	a.CLI(t, strings.Fields("db restore "+hint+" --yes")...)
	a.wantOrders("shop", "{[1,31)}")
}

// A pack of a database's newest snapshot is lost, first on its node and then with the cluster in S3. A recovery to a time and the
// restore of the cluster start from an earlier snapshot, and lose no commit.
func TestRecoveryFromADamagedBase(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	o := harness.SeparateHosts(t, 1)
	o.Unprivileged = false
	a := startArchived(t, o)
	var largest atomic.Pointer[http.Request] // upload of a snapshot's file
	a.StoreSnapshotsInS3(t, dockertest.LANGateway.String(), func(r *http.Request) {
		if old := largest.Load(); r.Method == http.MethodPut && !strings.Contains(r.URL.Path, "/wal/") && (old == nil || r.ContentLength > old.ContentLength) {
			largest.Store(r)
		}
	})
	a.create()
	backup := a.BackUp(t)
	snapshot := func() (number uint64, losePack func()) {
		a.AwaitS3(t, "shop")
		largest.Store(nil)
		a.CLI(t, "volume", "snapshot", "shop")
		number = a.AwaitS3(t, "shop").Number
		pack := largest.Load()
		return number, func() {
			deleteObject(t, pack)
			digest := path.Base(pack.URL.Path)
			if err := os.Remove(a.Nodes[0].Data("snapshots", "sha256", digest[:2], digest)); err != nil {
				t.Fatal(err)
			}
		}
	}
	a.insert(1, 10000)
	damaged, losePack := snapshot()
	at := a.insert(10001, 10010)
	a.insert(10011, 10020)
	losePack()
	harness.WantText(t, a.messages("db", "restore", "shop", "--at", at), fmt.Sprint("from snapshot ", damaged))
	if got := a.CLI(t, "db", "inspect", "shop", "--", "-Atc", listOrders); got != "{[1,10011)}" {
		t.Errorf("the recovered orders are %s", got)
	}

	a.insert(10021, 20000)
	_, losePack = snapshot()
	lastCommit := a.insert(20001, 20010)
	// Commit a barrier and switch the segment, which the supervisor would do within 30 seconds.
	a.CLI(t, "exec", "shop", "db", "--", "psql", "-U", "postgres", "-d", "postgres", "-c", "SELECT pg_current_xact_id()", "-c", "SELECT pg_switch_wal()")
	a.awaitCopy("S3", lastCommit)
	a.Nodes[0].Kill(t)
	losePack()
	a.Restore(t, backup[0], backup[2], nil)
	harness.ImportImage(t, a.Engines[0], "postgres", archivedImage)
	a.wantOrders("shop", "{[1,20011)}")
	all, err := a.Client(t).Snapshots(t.Context(), "shop")
	if err != nil || all.Restore == nil || len(all.Restore.Replays) != 1 || all.Restore.Replays[0].Base == 0 {
		t.Errorf("the restore is %+v, %v", all.Restore, err)
	}
}

// damageWAL changes the last byte of every segment on the nodes whose name sorts after the given one, until the returned function is called.
func damageWAL(t *testing.T, after string, nodes ...*harness.Node) (repair func()) {
	var files []string
	for _, n := range nodes {
		found, _ := filepath.Glob(n.Data("wal", "*", "*.wal")) // the pattern is valid
		files = append(files, slices.DeleteFunc(found, func(name string) bool { return filepath.Base(name) <= after })...)
	}
	flip := func() {
		for _, name := range files {
			b, err := os.ReadFile(name)
			if err == nil {
				b[len(b)-1] ^= 1
				err = os.WriteFile(name, b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	flip()
	return flip
}

// A preview's empty database receives a copy of production's, which its application reads with the preview's own password.
func TestCloneIntoAPreview(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	a := startArchived(t, harness.SeparateHosts(t, 1))
	a.create()
	a.insert(1, 10)
	a.Dir = t.TempDir()
	attachedEngine{image: archivedImage, client: `exec psql "$DATABASE_URL" -qAt -v ON_ERROR_STOP=1 -c "$1"`, migrate: "SELECT"}.writeApplication(t, a.Dir)
	preview := harness.Follow(t, a.Client(t), a.Start(t, "deploy", a.Dir, "--preview").ID, 3*time.Minute)
	harness.WantStatus(t, preview, fsm.StatusPreview)
	a.CLI(t, "db", "clone", "shop", "shop", "--preview", fmt.Sprint(preview.Number), "--yes")
	harness.Await(t, "the preview has the copy", 2*time.Minute, func() error {
		got, err := a.Command(t, "exec", "shop", "--deployment", preview.ID, "--", "sh", "/client", "INSERT INTO orders VALUES (11) ON CONFLICT DO NOTHING; "+listOrders).Output()
		if err == nil && strings.TrimSpace(string(got)) != "{[1,12)}" {
			t.Fatalf("the preview has the orders %s", got)
		}
		return err
	})
	a.wantOrders("shop", "{[1,11)}")
	if all, err := a.Client(t).Snapshots(t.Context(), "shop"); err != nil || slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return v.Recovered != nil }) {
		t.Errorf("the clone has left a snapshot: %+v, %v", all.Items, err)
	}
}

// The databases of a project share the failover's stage.
func TestPointInTimeRecoveryOfTwoDatabasesInOneFailover(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	a := startArchived(t, harness.SeparateHosts(t, 3))
	a.create()
	a.CLI(t, "db", "add", "shop", "postgres", "--name", "events", "--variable", "EVENTS_URL")
	lost, databases := a.owner(), []string{"db", "events"}
	if node := a.Process(t, "events").Node; node != lost.Name {
		t.Fatalf("the databases are on %s and %s", lost.Name, node)
	}
	psql := func(service, statement string) string {
		return a.CLI(t, "exec", "shop", service, "--", "psql", "-U", "postgres", "-d", "postgres", "-qAtc", statement)
	}
	a.CLI(t, "volume", "snapshot", "shop")
	for _, service := range databases {
		psql(service, "CREATE TABLE later AS SELECT 1")
	}
	committed, target := fsm.Now(), a.Others(lost)[0].Name
	for _, service := range databases {
		harness.Await(t, "the WAL of "+service+" is on another node", 3*time.Minute, func() error {
			status, err := a.Client(t).DatabaseStatus(t.Context(), "shop", service)
			if err == nil && !slices.ContainsFunc(status.Recovery.Copies, func(c api.WALCopy) bool { return c.Location == "node "+target && c.Until >= committed }) {
				err = fmt.Errorf("the status is %+v", status.Recovery)
			}
			return err
		})
	}

	lost.Kill(t)
	a.SetNodeTimeouts(t, "3s", "5s")
	a.AwaitState(t, lost, fsm.NodeLost)
	harness.WantText(t, a.messages("node", "failover", lost.Name, "--yes"), "volume db-data was rolled forward", "volume events-data was rolled forward")
	for _, service := range databases {
		if got := psql(service, "SELECT count(*) FROM later"); got != "1" {
			t.Errorf("%s has %s rows", service, got)
		}
	}
}
