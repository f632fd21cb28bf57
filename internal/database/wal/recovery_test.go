package wal

import (
	"fmt"
	"testing"

	"kontiki/fsm"
)

func TestLatestSaysWhetherThereMayBeLaterCommits(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 1))
	v := *c.State().VolumeSnapshot("shop", 1)
	want := func(want string) {
		t.Helper()
		r, err := c.nodes["n2"].Latest(t.Context(), &v, c.database())
		if got := fmt.Sprintf("until %d, gap %t, unread %t", r.Time, r.Gap, r.Unread != nil); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
	want("until 201, gap false, unread false")
	c.write(4)
	want("until 201, gap true, unread false")

	c.down.Store("n1", true)
	want("until 201, gap true, unread true")
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	want("until 201, gap true, unread false")

	c.useS3()
	c.down.Store("S3", true)
	c.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: "s3://absent/former"})
	want("until 201, gap true, unread false") // v has never been in S3
	v = *c.State().VolumeSnapshot("shop", 1)
	want("until 201, gap true, unread true")
	c.down.Delete("S3")
	want("until 201, gap true, unread false") // that bucket does not exist
}
