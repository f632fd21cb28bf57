//go:build faults

package systemtest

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
)

// awaitSnapshots waits until the project's snapshots satisfy a condition.
func (db *database) awaitSnapshots(t *testing.T, what string, ok func(all api.Snapshots, last fsm.VolumeSnapshot) bool) (all api.Snapshots) {
	t.Helper()
	await(t, what, 2*time.Minute, func() (err error) {
		if all, err = db.client(t).Snapshots(t.Context(), "db"); err == nil && (len(all.Items) == 0 || !ok(all, all.Items[len(all.Items)-1])) {
			err = fmt.Errorf("the snapshots are %+v, and the restore is %+v", all.Items, all.Restore)
		}
		return err
	})
	return all
}

func (db *database) awaitCopies(t *testing.T, number uint64, copies int) {
	t.Helper()
	db.awaitSnapshots(t, fmt.Sprintf("snapshot %d has %d copies", number, copies), func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return last.Number == number && len(last.Copies) == copies
	})
}

// crash kills a node at a fault point that trigger makes it reach, calls whileDown, and starts it again.
func (db *database) crash(t *testing.T, n *node, point string, trigger, whileDown func()) {
	t.Helper()
	n.arm(t, point)
	trigger()
	n.awaitFired(t, point)
	<-n.ended
	whileDown()
	n.start(t)
	db.awaitReady(t, n)
	db.awaitState(t, n, fsm.NodeReady)
}

func (db *database) snapshot(t *testing.T) uint64 {
	t.Helper()
	var created api.Snapshots
	await(t, "a snapshot is accepted", time.Minute, func() (err error) {
		created, err = db.client(t, db.owner).CreateSnapshot(t.Context(), "db", api.CreateSnapshot{MaxPause: 60_000})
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
	db := startDatabase(t, startCluster(t, 3, options{engines: machine, env: func(n *node) []string { return n.faultEnv(t, kills) }}), api.Spec{})
	other := db.others(db.owner)[0]
	acknowledged, stopWriting := writeRows(t, db.cluster, db.owner)
	var number uint64
	var before, after int64
	for _, point := range []string{"snapshot.paused", "snapshot.pack.after", "snapshot.report.before", "snapshot.copy.before"} {
		victim := db.owner
		if point == "snapshot.copy.before" {
			victim = other
		}
		before = awaitWrites(t, acknowledged)
		db.crash(t, victim, point, func() { number = db.snapshot(t) }, func() { awaitWrites(t, acknowledged) })
		db.awaitCopies(t, number, 3)
		after = acknowledged.Load() + 1
	}
	db.crash(t, db.owner, "snapshot.collect.before", func() { db.kontiki(t, other, "volume", "delete-snapshot", "db", "1", "--yes") }, func() {})
	db.kontiki(t, other, "secrets", "rotate", "--yes")
	last := awaitWrites(t, acknowledged)
	stopWriting()

	restore := func(point string, number uint64) (previous uint64) {
		db.crash(t, db.owner, point, func() {
			await(t, "the restore is accepted", time.Minute, func() error {
				_, err := db.client(t, other).RestoreSnapshot(t.Context(), "db", number, api.RestoreSnapshot{Confirm: "db"})
				return err
			})
		}, func() {})
		r := db.awaitSnapshots(t, "the restore completes", func(all api.Snapshots, _ fsm.VolumeSnapshot) bool { return all.Restore.Started }).Restore
		if r.Phase != fsm.RestoreComplete {
			t.Fatalf("the restore is %+v", r)
		}
		return r.Previous
	}
	previous := restore("volume.switch.before", number)
	db.wantRows(t, before, after)
	restore("volume.switch.after", previous)
	db.wantRows(t, last, acknowledged.Load()+1)
}

// corruptSnapshots damages the large snapshot files of a node.
func corruptSnapshots(t *testing.T, n *node) {
	t.Helper()
	files, _ := filepath.Glob(n.data("snapshots", "sha256", "*", "*"))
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
		t.Fatalf("node %s has no pack", n.name)
	}
}

// Snapshots are created on a schedule and before a deployment, and the database is restored on another node after its node is lost.
// Once all copies are damaged, a restore is refused and the database keeps running.
func TestSnapshotsOutliveTheirNode(t *testing.T) {
	t.Parallel()
	spec := api.Spec{Snapshots: &fsm.SnapshotPolicy{Every: 3_600_000, MaxPause: 60_000}}
	db := startDatabase(t, startCluster(t, 3, options{engines: machine}), spec)
	db.awaitCopies(t, 1, 3)
	acknowledged, stopWriting := writeRows(t, db.cluster, db.owner)
	before := awaitWrites(t, acknowledged)
	spec.Env = map[string]string{"CHANGED": "1"}
	db.ends(t, db.cluster.image(t, "db", db.image, spec), fsm.StatusActive)
	stopWriting()
	db.awaitCopies(t, 2, 3)
	lost, rest := db.owner, db.others(db.owner)
	list := db.kontiki(t, rest[0], "volume", "snapshots", "db")
	t.Log(list, db.kontiki(t, rest[0], "volume", "list", "db"))
	wantText(t, list, "schedule", "deployment")

	lost.kill(t)
	dockerWords(t, append([]string{"rm", "-f"}, db.containers(t, "kontiki.node="+lost.name)...)...)
	db.awaitState(t, lost, fsm.NodeLost)
	restore := func(number uint64) []string {
		return []string{"volume", "restore", "db", "--snapshot", strconv.FormatUint(number, 10), "--yes", "--server", db.url(rest[0]), "--token", db.token}
	}
	wantText(t, rest[0].refused(t, 1, restore(2)...), "is not ready", "kontiki peers remove")
	db.kontiki(t, rest[0], "peers", "remove", lost.name, "--yes")
	corruptSnapshots(t, rest[1]) // repaired from the other copy
	t.Log(string(rest[0].run(t, append(restore(2), "--to", rest[1].name)...)))
	db.setOwner(rest[1].name)
	db.wantRows(t, before, acknowledged.Load()+1)

	db.awaitCopies(t, 4, 2) // the new node's first scheduled snapshot, which follows the one after the restore
	container := strings.Join(db.containers(t), " ")
	corruptSnapshots(t, rest[0])
	corruptSnapshots(t, rest[1])
	wantText(t, rest[0].refused(t, 1, restore(2)...), "damaged or incomplete")
	if now := strings.Join(db.containers(t), " "); now != container {
		t.Errorf("the container %s was replaced by %s", container, now)
	}
	db.wantRows(t, before, acknowledged.Load()+1)
}
