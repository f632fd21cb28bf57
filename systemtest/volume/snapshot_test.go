package volume

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// PostgreSQL is snapshotted under writes and restored in place.
func TestPostgreSQLSnapshotAndRestore(t *testing.T) {
	t.Parallel()
	db := harness.StartDatabase(t, harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine[:2]}), api.Spec{Health: &api.HealthSpec{Interval: new(fsm.Millis(200))}})
	n := db.Others(db.Owner)[0]
	acknowledged, _ := harness.WriteRows(t, db.Cluster, db.Owner)
	before := harness.AwaitWrites(t, acknowledged)
	out := db.CLI(t, n, "volume", "snapshot", "db", "--max-pause", "1m")
	t.Log(out)
	harness.WantText(t, out, "Created snapshot 1", "Copies: n1, n2")
	after := acknowledged.Load() + 1
	harness.AwaitWrites(t, acknowledged)
	harness.Await(t, "the status shows the snapshot", 30*time.Second, func() error {
		if out := db.CLI(t, n, "status", "db"); !strings.Contains(out, "is stored on n1, n2") {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})

	out = db.CLI(t, n, "volume", "restore", "db", "--snapshot", "1", "--yes")
	harness.WantText(t, out, "Restored snapshot 1", "to undo: kontiki volume restore db --snapshot 2")
	db.WantRows(t, before, after)
	harness.Await(t, "a failover would use a snapshot of the restored data", time.Minute, func() error {
		all, err := db.Client(t).Volumes(t.Context(), "db")
		if err != nil {
			return err
		}
		switch s := all.Items[0].ReplicatedSnapshot; {
		case s == nil || s.Number == 2:
			t.Fatalf("a failover would use %+v", s)
		case s.Trigger != fsm.SnapshotPostRestore:
			return fmt.Errorf("it would use snapshot %d", s.Number)
		}
		return nil
	})
}
