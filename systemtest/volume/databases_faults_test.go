//go:build faults

package volume

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// KillAt calls trigger, kills the nodes that then reach the fault point, and starts them again.
func (l *threeDatabases) killAt(t *testing.T, point string, trigger func()) {
	t.Helper()
	t.Log("killing at", point)
	for _, n := range l.Nodes {
		n.Arm(t, point)
	}
	trigger()
	harness.Await(t, "a node is killed at "+point, time.Minute, func() error {
		if !slices.ContainsFunc(l.Nodes, func(n *harness.Node) bool { return !n.Running() }) {
			return errors.New("all nodes are running")
		}
		return nil
	})
	for _, n := range l.Nodes {
		if !n.Running() {
			n.AwaitFired(t, point)
		}
		n.Touch(t, point, "fired")
	}
	harness.Await(t, "all nodes are ready", time.Minute, func() error {
		for _, n := range l.Nodes {
			if !n.Running() {
				n.Start(t)
			}
		}
		status, err := l.Client(t).Status(t.Context())
		if err != nil {
			return err
		}
		return harness.SettledPeers(status, len(l.Nodes))
	})
}

// runWithKill runs a client command while a node is killed at the fault point. The command may fail, but must leave
// no operation in progress.
func (l *threeDatabases) runWithKill(t *testing.T, point string, args ...string) error {
	t.Helper()
	cmd := l.Command(t, args...)
	cmd.Stdout = cmd.Stderr
	l.killAt(t, point, func() {
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Process.Kill() }) // it has usually exited
	})
	result := cmd.Wait()
	harness.Await(t, "the operation ends", time.Minute, func() error {
		all, err := l.Client(t).Snapshots(t.Context(), l.Project)
		if all.Restore.Active() || slices.ContainsFunc(all.Items, func(v fsm.VolumeSnapshot) bool { return v.Status == fsm.SnapshotPending }) {
			return fmt.Errorf("the restore is %+v, and the snapshots are %+v", all.Restore, all.Items)
		}
		return err
	})
	l.awaitWrites(t)
	return result
}

// gather moves all databases to one node.
func (l *threeDatabases) gather(t *testing.T, to string) {
	t.Helper()
	for _, db := range l.databases {
		if from := db.owner(); from != to {
			l.CLI(t, "volume", "move", l.Project, "--from", from, "--to", to, "--yes")
			l.awaitWrites(t)
		}
	}
}

// Three databases are snapshotted, restored and moved under writes, with a kill at every fault point. A restore returns
// exactly to the snapshot, and a move loses nothing.
func TestDatabasesSurviveRestoresAndMoves(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	snapshotPoints := []string{"snapshot.paused", "snapshot.pack.after", "snapshot.report.before", "snapshot.copy.before"}
	restorePoints := []string{"volume.stage.before", "volume.stage.after", "restore.report.before", "volume.switch.before", "volume.switch.after"}
	movePoints := []string{"volume.stage.after", "move.stop.before", "move.stop.after", "volume.switch.before", "volume.switch.after", "move.commit.before", "move.commit.after"}
	l := startDatabases(t, "snapshots: off\n", slices.Concat(snapshotPoints, restorePoints, movePoints))
	l.gather(t, l.databases[0].owner())
	l.wantNothingLost(t)

	var began, ended time.Time // the last snapshot was created in between
	for _, point := range snapshotPoints {
		began = time.Now()
		if err := l.runWithKill(t, point, "volume", "snapshot", l.Project); err != nil {
			t.Fatalf("the snapshot was not resumed after %s: %v", point, err)
		}
		ended = time.Now()
	}
	l.wantNothingLost(t)

	for _, point := range restorePoints {
		started := time.Now()
		if err := l.runWithKill(t, point, "volume", "restore", l.Project, "--snapshot", strconv.Itoa(len(snapshotPoints)), "--yes"); err != nil {
			t.Fatalf("the restore was not resumed after %s: %v", point, err)
		}
		for _, db := range l.databases {
			if lost := l.lost(t, db); len(lost) == 0 || lost[0].acked.Before(began) {
				t.Fatalf("%s should have lost only the writes after %s, and lost %+v", db.service, began, lost)
			}
			if slices.ContainsFunc(db.acknowledged(), func(w databaseWrite) bool { return w.sent.After(ended) && w.acked.Before(started) }) {
				t.Fatalf("%s still has writes from after the snapshot", db.service)
			}
		}
	}

	for _, point := range movePoints {
		from := l.databases[0].owner()
		to, started := l.Nodes[(slices.Index(l.Nodes, l.Node(from))+1)%len(l.Nodes)].Name, time.Now()
		if err := l.runWithKill(t, point, "volume", "move", l.Project, "--to", to, "--yes"); err != nil { // the node was away for too long
			t.Logf("the move failed: %v", err)
			l.gather(t, to)
		}
		l.awaitWrites(t, from)
		l.wantOneWriter(t, started)
		l.wantNothingLost(t)
	}
	l.AwaitEqual(t)
}

// Three databases fail over automatically, first from a partitioned node whose clients keep writing, and then from a dead
// one. At most max_loss of writes is lost, and two instances never accept writes at once, also when the old node returns.
func TestDatabasesFailOver(t *testing.T) {
	t.Parallel()
	if !harness.InNamespace(t) {
		return
	}
	const maxLoss = 2 * time.Minute
	l := startDatabases(t, fmt.Sprintf("snapshots: 1m\nfailover: {max_loss: %s}\n", maxLoss),
		[]string{"lease.renew.before", "lease.renew.after", "failover.report.before", "failover.report.after"})
	l.gather(t, l.databases[0].owner())
	for _, point := range []string{"lease.renew.before", "lease.renew.after"} {
		l.killAt(t, point, func() {})
		l.awaitWrites(t)
	}
	l.wantNothingLost(t)

	failOver := func(point string, disconnect, reconnect func(i int)) {
		t.Helper()
		l.CLI(t, "volume", "snapshot", l.Project)
		from, started := l.databases[0].owner(), time.Now()
		i := slices.Index(l.Nodes, l.Node(from))
		others := l.Others(l.Nodes[i])
		for _, n := range others {
			n.Arm(t, point)
		}
		disconnect(i)
		harness.Await(t, "the new owner is killed at "+point, time.Minute, func() error {
			if others[0].Running() && others[1].Running() {
				return errors.New("both nodes are running")
			}
			return nil
		})
		for _, n := range others {
			if !n.Running() {
				n.AwaitFired(t, point)
				n.Start(t)
			}
			n.Touch(t, point, "fired")
		}
		l.awaitWrites(t, from)
		reconnect(i)
		l.AwaitMembers(t)
		harness.Await(t, "the old node removes its containers", time.Minute, func() error {
			if left := dockertest.Containers(t, l.Engines[i], "kontiki.role=app"); len(left) > 0 {
				return fmt.Errorf("it has %v", left)
			}
			return nil
		})
		l.wantOneWriter(t, started)
		for _, db := range l.databases {
			if lost := l.lost(t, db); len(lost) > 0 {
				loss := lost[len(lost)-1].acked.Sub(lost[0].acked)
				if t.Logf("%s lost %s of writes", db.service, loss.Round(time.Second)); loss > maxLoss {
					t.Errorf("%s lost more than %s of writes", db.service, maxLoss)
				}
			}
		}
		volumes, err := l.Client(t).Volumes(t.Context(), l.Project)
		stale := 0
		for _, v := range volumes.Stale {
			if v.Node == from && slices.Contains(harness.DockerFields(t, "--host", l.Engines[i], "volume", "ls", "-q"), v.DockerVolume) {
				stale++
			}
		}
		if err != nil || stale < len(l.databases) {
			t.Fatalf("the data on %s was not set aside: %+v, %v", from, volumes.Stale, err)
		}
	}
	failOver("failover.report.before", func(i int) {
		l.hosts[i].Run(t, "table ip cut { chain in { type filter hook prerouting priority -300; iifname eth0 drop; }; chain out { type filter hook postrouting priority 300; oifname eth0 drop; }; }\n", "nft", "-f", "-")
	}, func(i int) {
		l.hosts[i].Run(t, "", "nft", "delete table ip cut")
	})
	failOver("failover.report.after", func(i int) {
		l.Nodes[i].Kill(t)
		engine := []string{"--host", l.Engines[i]}
		harness.Await(t, "the node's containers are killed", time.Minute, func() error {
			running := harness.DockerFields(t, append(engine, "ps", "-q")...)
			if len(running) == 0 {
				return nil
			}
			// The command fails if a helper container has exited since it was listed.
			out, _ := exec.CommandContext(t.Context(), "docker", slices.Concat(engine, []string{"kill"}, running)...).CombinedOutput()
			return fmt.Errorf("%v were running: %s", running, out)
		})
	}, func(i int) {
		l.Nodes[i].Start(t)
	})
	l.AwaitEqual(t)
}
