package systemtest

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

// database is a cluster that runs PostgreSQL as the project "db".
type database struct {
	*cluster
	owner *node // the node that has the volume
	image string
}

// noSnapshots turns off the default schedule, for tests that count on the numbers of their own snapshots.
func noSnapshots() *fsm.SnapshotPolicy { return &fsm.SnapshotPolicy{} }

func startDatabase(t *testing.T, c *cluster, spec api.Spec) *database {
	t.Helper()
	if spec.Snapshots == nil {
		spec.Snapshots = noSnapshots()
	}
	db := &database{cluster: c, image: postgresImage(t, c, "")}
	d := c.ends(t, c.image(t, "db", db.image, spec), fsm.StatusActive)
	db.setOwner(d.Instances[0].Node)
	c.awaitSQL(t, db.owner, "CREATE TABLE entries (id int PRIMARY KEY, body text)")
	return db
}

func (db *database) setOwner(name string) {
	for _, n := range db.nodes {
		if n.name == name {
			db.owner = n
		}
	}
}

// awaitWrites waits until the database has acknowledged more rows.
func awaitWrites(t *testing.T, acknowledged *atomic.Int64) int64 {
	t.Helper()
	want := acknowledged.Load() + 20
	await(t, "acknowledged writes", time.Minute, func() error {
		if now := acknowledged.Load(); now < want {
			return fmt.Errorf("the last acknowledged row is %d", now)
		}
		return nil
	})
	return acknowledged.Load()
}

// wantRows checks that the table has no gaps or damaged rows, agrees with its index, and has from least to most rows.
func (db *database) wantRows(t *testing.T, least, most int64) {
	t.Helper()
	got := db.awaitSQL(t, db.owner, fmt.Sprintf(`SET enable_seqscan = off; SELECT count(*) FROM entries WHERE id <= %d;
		RESET enable_seqscan; SELECT count(*) = max(id) AND max(id) <= %d AND bool_and(body = repeat(md5(id::text), 20)) FROM entries`, least, most))
	if want := fmt.Sprintf("%d\nt", least); got != want {
		t.Fatalf("the database returns %q, want %q (%d to %d rows)", got, want, least, most)
	}
}

// PostgreSQL is snapshotted under writes and restored in place.
func TestPostgreSQLSnapshotAndRestore(t *testing.T) {
	t.Parallel()
	db := startDatabase(t, startCluster(t, 2, options{engines: machine[:2]}), api.Spec{Health: &api.HealthSpec{Interval: ptr(fsm.Millis(200))}})
	n := db.others(db.owner)[0]
	acknowledged, _ := writeRows(t, db.cluster, db.owner)
	before := awaitWrites(t, acknowledged)
	out := db.kontiki(t, n, "volume", "snapshot", "db", "--max-pause", "1m")
	t.Log(out)
	wantText(t, out, "Created snapshot 1", "Copies: n1, n2")
	after := acknowledged.Load() + 1
	awaitWrites(t, acknowledged)
	await(t, "the status shows the snapshot", 30*time.Second, func() error {
		if out := db.kontiki(t, n, "status", "db"); !strings.Contains(out, "is stored on n1, n2") {
			return fmt.Errorf("it prints\n%s", out)
		}
		return nil
	})

	out = db.kontiki(t, n, "volume", "restore", "db", "--snapshot", "1", "--yes")
	wantText(t, out, "Restored snapshot 1", "to undo: kontiki volume restore db --snapshot 2")
	db.wantRows(t, before, after)
	await(t, "a failover would use a snapshot of the restored data", time.Minute, func() error {
		all, err := db.client(t).Volumes(t.Context(), "db")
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
