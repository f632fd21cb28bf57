//go:build faults

package volume

import (
	"fmt"
	"path/filepath"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// The data that a move leaves behind is exported and restored, also from a node that has the current data as well.
func TestStaleVolumesAreExportedAndRestored(t *testing.T) {
	t.Parallel()
	db := harness.StartDatabase(t, harness.StartCluster(t, 2, harness.Options{Engines: harness.SharedEngine[:2]}), api.Spec{})
	first, second := db.Owner, db.Others(db.Owner)[0]
	for i, target := range []*harness.Node{second, first} {
		db.AwaitSQL(t, db.Owner, fmt.Sprintf("INSERT INTO entries VALUES (%d)", i+1))
		db.CLI(t, first, "volume", "move", "db", "--to", target.Name, "--yes")
		db.Owner = target
	}
	db.AwaitSQL(t, db.Owner, "INSERT INTO entries VALUES (3)")
	volume := awaitVolumes(t, db.Cluster, "db", "both nodes have stale data", func(v api.Volumes) bool { return len(v.Stale) == 2 }).Items[0].Name
	harness.WantText(t, first.Refused(t, 2, "volume", "restore", "db", "--stale", "--yes", "--server", db.URL(first), "--token", db.Token), "--node "+second.Name+" --generation 0")

	file := filepath.Join(t.TempDir(), "stale.tar")
	db.CLI(t, second, "volume", "export", "db", volume, "--stale", "--node", first.Name, "-o", file)
	harness.WantText(t, db.CLI(t, first, "volume", "restore", "db", "--stale", "--node", second.Name, "--yes"), "to undo")
	wantCount(t, db, "2")
	db.CLI(t, first, "volume", "import", "db", volume, file, "--yes")
	wantCount(t, db, "1")
	awaitSnapshots(t, db, "the imported data has a snapshot", func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return last.Trigger == fsm.SnapshotPostRestore && last.Status == fsm.SnapshotComplete
	})
}
