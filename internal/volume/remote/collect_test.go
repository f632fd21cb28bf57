package remote

import (
	"context"
	"fmt"
	"testing"

	"kontiki/fsm"
)

func TestFilesAreDeletedWhileASnapshotIsPending(t *testing.T) {
	c := newCluster(t)
	for _, pack := range []string{"expired", "may be shared", "current"} {
		c.snapshot("db", pack)
	}
	must(t, c.sync("db"))
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	c.progressOf("db").observe(c.State(), c.State().Project("db"))
	c.Must(t, fsm.SnapshotCreate{Project: "db"}, fsm.SnapshotDelete{Project: "db", Number: 2})
	must(t, c.sync("db"))
	c.want("db", 6, 3)
	if len(c.objects(fileName(c.file([]byte("may be shared")).Digest))) != 1 {
		t.Error("a pack that the pending snapshot may share was deleted")
	}
}

func TestAPendingSnapshotMayShareTheFilesOfAnUnobservedOne(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	c.progressOf("db").observe(c.State(), c.State().Project("db"))
	c.snapshot("db", "second")
	must(t, c.sync("db"))
	c.Must(t, fsm.SnapshotCreate{Project: "db"}, fsm.SnapshotDelete{Project: "db", Number: 2})
	must(t, c.sync("db"))
	c.want("db", 6, 1)
}

func TestAPassEndsAlthoughNewSnapshotsKeepAppearing(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "expired")
	must(t, c.sync("db"))
	c.snapshot("db", "second")
	c.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
	c.uploader.Propose = func(ctx context.Context, cmd fsm.Command) (fsm.Result, error) { // after each upload
		if last := c.State().Project("db").LastSnapshot; last < 10 {
			c.snapshot("db", fmt.Sprint("after ", last))
		}
		return c.Propose(ctx, cmd)
	}
	must(t, c.sync("db"))
	c.want("db", 3, 2)
	if s := c.State(); c.progressOf("db").synced == fingerprint(s, s.Project("db")) {
		t.Error("no further pass is due")
	}
	c.uploader.update(t.Context(), "db", c.progressOf("db"))
	c.want("db", 6, 2, 3)
}
