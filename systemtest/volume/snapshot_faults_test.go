//go:build faults

package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// awaitSnapshots waits until the project's snapshots satisfy a condition.
func awaitSnapshots(t *testing.T, db *harness.Database, what string, ok func(all api.Snapshots, last fsm.VolumeSnapshot) bool) (all api.Snapshots) {
	t.Helper()
	harness.Await(t, what, 2*time.Minute, func() (err error) {
		if all, err = db.Client(t).Snapshots(t.Context(), "db"); err == nil && (len(all.Items) == 0 || !ok(all, all.Items[len(all.Items)-1])) {
			err = fmt.Errorf("the snapshots are %+v, and the restore is %+v", all.Items, all.Restore)
		}
		return err
	})
	return all
}

func awaitCopies(t *testing.T, db *harness.Database, number uint64, copies int) {
	t.Helper()
	awaitSnapshots(t, db, fmt.Sprintf("snapshot %d has %d copies", number, copies), func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return last.Number == number && len(last.Copies) == copies
	})
}

// crashDatabase kills a node at a fault point that trigger makes it reach, calls whileDown, and starts it again.
func crashDatabase(t *testing.T, db *harness.Database, n *harness.Node, point string, trigger, whileDown func()) {
	t.Helper()
	n.Arm(t, point)
	trigger()
	n.AwaitFired(t, point)
	<-n.Ended
	whileDown()
	n.Start(t)
	db.AwaitReady(t, n)
	db.AwaitState(t, n, fsm.NodeReady)
}

func takeSnapshot(t *testing.T, db *harness.Database) uint64 {
	t.Helper()
	var created api.Snapshots
	harness.Await(t, "a snapshot is accepted", time.Minute, func() (err error) {
		created, err = db.Client(t, db.Owner).CreateSnapshot(t.Context(), "db", api.CreateSnapshot{MaxPause: 60_000})
		return err
	})
	return created.Items[0].Number
}

// Nodes are killed at every fault point while PostgreSQL is snapshotted and restored.
func TestSnapshotsSurviveKills(t *testing.T) {
	t.Parallel()
	kills := map[string]string{}
	for _, point := range []string{"snapshot.paused", "snapshot.pack.after", "snapshot.report.before", "snapshot.copy.before", "snapshot.collect.before", "volume.switch.before", "volume.switch.after"} {
		kills[point] = "kill"
	}
	db := harness.StartDatabase(t, harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine, Env: func(n *harness.Node) []string { return n.FaultEnv(t, kills) }}), api.Spec{})
	other := db.Others(db.Owner)[0]
	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, db.Owner)
	var number uint64
	var before, after int64
	for _, point := range []string{"snapshot.paused", "snapshot.pack.after", "snapshot.report.before", "snapshot.copy.before"} {
		victim := db.Owner
		if point == "snapshot.copy.before" {
			victim = other
		}
		before = harness.AwaitWrites(t, acknowledged)
		crashDatabase(t, db, victim, point, func() { number = takeSnapshot(t, db) }, func() { harness.AwaitWrites(t, acknowledged) })
		awaitCopies(t, db, number, 3)
		after = acknowledged.Load() + 1
	}
	crashDatabase(t, db, db.Owner, "snapshot.collect.before", func() { db.CLI(t, other, "volume", "delete-snapshot", "db", "1", "--yes") }, func() {})
	db.CLI(t, other, "secrets", "rotate", "--yes")
	last := harness.AwaitWrites(t, acknowledged)
	stopWriting()

	restore := func(point string, number uint64) (previous uint64) {
		crashDatabase(t, db, db.Owner, point, func() {
			harness.Await(t, "the restore is accepted", time.Minute, func() error {
				_, err := db.Client(t, other).RestoreSnapshot(t.Context(), "db", number, api.RestoreSnapshot{Confirm: "db"})
				return err
			})
		}, func() {})
		r := awaitSnapshots(t, db, "the restore completes", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool { return all.Restore.Started }).Restore
		if r.Phase != fsm.RestoreComplete {
			t.Fatalf("the restore is %+v", r)
		}
		return r.Previous
	}
	previous := restore("volume.switch.before", number)
	db.WantRows(t, before, after)
	restore("volume.switch.after", previous)
	db.WantRows(t, last, acknowledged.Load()+1)
}

// corruptSnapshots damages the large snapshot files of a node.
func corruptSnapshots(t *testing.T, n *harness.Node) {
	t.Helper()
	files, _ := filepath.Glob(n.Data("snapshots", "sha256", "*", "*"))
	damaged := 0
	for _, file := range files {
		if b, err := os.ReadFile(file); err == nil && len(b) > 1<<20 {
			b[len(b)/2] ^= 1
			if os.Remove(file) == nil && os.WriteFile(file, b, 0o600) == nil {
				damaged++
			}
		}
	}
	if damaged == 0 {
		t.Fatalf("node %s has no pack", n.Name)
	}
}

// Snapshots are created on a schedule and before a deployment, and the database is restored on another node after its node is lost.
// Once all copies are damaged, a restore is refused and the database keeps running.
func TestSnapshotsOutliveTheirNode(t *testing.T) {
	t.Parallel()
	spec := api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 3_600_000, MaxPause: 60_000}}
	db := harness.StartDatabase(t, harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine}), spec)
	awaitCopies(t, db, 1, 3)
	acknowledged, stopWriting := harness.WriteRows(t, db.Cluster, db.Owner)
	before := harness.AwaitWrites(t, acknowledged)
	spec.Env = map[string]string{"CHANGED": "1"}
	db.AwaitStatus(t, db.Cluster.DeployImage(t, "db", db.Image, spec), fsm.StatusActive)
	stopWriting()
	awaitCopies(t, db, 2, 3)
	lost, rest := db.Owner, db.Others(db.Owner)
	list := db.CLI(t, rest[0], "volume", "snapshots", "db")
	t.Log(list, db.CLI(t, rest[0], "volume", "list", "db"))
	harness.WantText(t, list, "schedule", "deployment")

	lost.Kill(t)
	harness.DockerFields(t, append([]string{"rm", "-f"}, db.Containers(t, "kontiki.node="+lost.Name)...)...)
	db.AwaitState(t, lost, fsm.NodeLost)
	restore := func(number uint64) []string {
		return []string{"volume", "restore", "db", "--snapshot", strconv.FormatUint(number, 10), "--yes", "--server", db.URL(rest[0]), "--token", db.Token}
	}
	harness.WantText(t, rest[0].Refused(t, 1, restore(2)...), "is not ready", "kontiki peers remove")
	db.CLI(t, rest[0], "peers", "remove", lost.Name, "--yes")
	corruptSnapshots(t, rest[1]) // repaired from the other copy
	t.Log(string(rest[0].Run(t, append(restore(2), "--to", rest[1].Name)...)))
	db.SetOwner(rest[1].Name)
	db.WantRows(t, before, acknowledged.Load()+1)

	awaitCopies(t, db, 4, 2) // the new node's first scheduled snapshot, which follows the one after the restore
	container := strings.Join(db.Containers(t), " ")
	corruptSnapshots(t, rest[0])
	corruptSnapshots(t, rest[1])
	harness.WantText(t, rest[0].Refused(t, 1, restore(2)...), "damaged or incomplete")
	if now := strings.Join(db.Containers(t), " "); now != container {
		t.Errorf("the container %s was replaced by %s", container, now)
	}
	db.WantRows(t, before, acknowledged.Load()+1)
}
