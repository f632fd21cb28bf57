//go:build bench

package bench

import (
	"fmt"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// The downtime lasts from the last write that the old node acknowledges until the new node receives traffic and answers a query.
func TestBenchVolumeMove(t *testing.T) {
	const target = 5 * time.Second
	db := startBenchDatabase(t, harness.StartCluster(t, 2, withDefaults(2)))
	all, to, size := db.Client(t), db.Others(db.Owner)[0], sizeOfTree(onlyVolumePath(t, db.Cluster))
	running := startPgbench(t, db)
	acknowledged, _ := harness.WriteRows(t, db.Cluster, db.Owner)
	rows, lastWrite, began := harness.AwaitWrites(t, acknowledged), time.Now(), time.Now()
	move, err := all.MoveVolumes(t.Context(), "db", api.MoveVolumes{To: to.Name})
	entered := map[fsm.RestorePhase]time.Time{}
	for err == nil && move.Active() && move.Error == "" {
		time.Sleep(20 * time.Millisecond)
		if now := acknowledged.Load(); now != rows {
			rows, lastWrite = now, time.Now()
		}
		var volumes api.Volumes
		if volumes, err = all.Volumes(t.Context(), "db"); err == nil {
			move = *volumes.Move
		}
		if entered[move.Phase].IsZero() {
			if entered[move.Phase] = time.Now(); move.Phase == fsm.RestoreSyncing && !running() {
				t.Fatal("pgbench ended before the final copy")
			}
		}
	}
	if err != nil || move.Phase != fsm.RestoreComplete {
		t.Fatalf("the move is %+v: %v", move, err)
	}
	db.Owner = to
	db.AwaitSQL(t, to, "SELECT 1")
	downtime := time.Since(lastWrite)
	between := func(from, to fsm.RestorePhase) time.Duration {
		return entered[to].Sub(entered[from]).Round(10 * time.Millisecond)
	}
	header(fmt.Sprintf("Move of PostgreSQL (%d MB with its log) under pgbench, load %s", size/1e6, load()), "total", "downtime", "target", "stop and read", "write", "start")
	row(time.Since(began).Round(time.Second), downtime.Round(10*time.Millisecond), target,
		between(fsm.RestoreStopping, fsm.RestoreWriting), between(fsm.RestoreWriting, api.MoveStarting), between(api.MoveStarting, fsm.RestoreComplete))
	db.WantRows(t, acknowledged.Load(), acknowledged.Load()+1)
	atMost(t, "the downtime", downtime, target)
}
