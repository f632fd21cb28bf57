//go:build faults

package systemtest

import (
	"fmt"
	"path/filepath"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

// The data that a move leaves behind is exported and restored, also from a node that has the current data as well.
func TestStaleVolumesAreExportedAndRestored(t *testing.T) {
	t.Parallel()
	db := startDatabase(t, startCluster(t, 2, options{engines: machine[:2]}), api.Spec{})
	first, second := db.owner, db.others(db.owner)[0]
	for i, target := range []*node{second, first} {
		db.awaitSQL(t, db.owner, fmt.Sprintf("INSERT INTO entries VALUES (%d)", i+1))
		db.kontiki(t, first, "volume", "move", "db", "--to", target.name, "--yes")
		db.owner = target
	}
	db.awaitSQL(t, db.owner, "INSERT INTO entries VALUES (3)")
	volume := db.awaitVolumes(t, "db", "both nodes have stale data", func(v api.Volumes) bool { return len(v.Stale) == 2 }).Items[0].Name
	wantText(t, first.refused(t, 2, "volume", "restore", "db", "--stale", "--yes", "--server", db.url(first), "--token", db.token), "--node "+second.name+" --generation 0")

	file := filepath.Join(t.TempDir(), "stale.tar")
	db.kontiki(t, second, "volume", "export", "db", volume, "--stale", "--node", first.name, "-o", file)
	wantText(t, db.kontiki(t, first, "volume", "restore", "db", "--stale", "--node", second.name, "--yes"), "to undo")
	db.wantCount(t, "2")
	db.kontiki(t, first, "volume", "import", "db", volume, file, "--yes")
	db.wantCount(t, "1")
	db.awaitSnapshots(t, "the imported data has a snapshot", func(_ api.Snapshots, last fsm.VolumeSnapshot) bool {
		return last.Trigger == fsm.SnapshotPostRestore && last.Status == fsm.SnapshotComplete
	})
}
