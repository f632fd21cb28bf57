package wal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"kontiki/fsm"
	"kontiki/internal/database/spool"
	"kontiki/internal/volume/snapshot"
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

func TestAFailoverReadsTheWALOfANodeThatOnlyCannotConnect(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 1))
	c.down.Store("n2", true)
	c.write(3)
	p := *c.project()
	p.Failover = &fsm.Failover{From: "n1", To: "n2", Phase: fsm.FailoverStaging}
	for _, want := range []struct {
		files int
		err   error
	}{{3, nil}, {2, errLost}} {
		if got := c.nodes["n2"].survey(t.Context(), c.State(), &p); len(got.files) != want.files || got.failures[1] != want.err {
			t.Errorf("found %v with the failures %v, want %+v", got.files, got.failures, want)
		}
		c.down.Store("n1", true)
	}
}

func TestABaseInAnUnconfiguredBucketIsUsedOnlyIfItIsNamed(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1, 2, 3)
	c.finishSnapshot(base(first, 1, 1))
	newer := base(first, 1, 2).DatabaseBase
	newer.Service, newer.Volume = "", "data"
	v := c.AddBases(t, "shop", "", newer)
	onlyInS3 := func(v *fsm.VolumeSnapshot) {
		c.Must(t, fsm.SnapshotS3Copy{Ref: v.Ref(), S3: "s3://bucket/shop"}, fsm.SnapshotCopy{Ref: v.Ref(), Node: "n1", Lost: true})
	}
	a := c.nodes["n1"]
	wantBase := func(want uint64) {
		t.Helper()
		if point, _, err := a.Choose(t.Context(), c.State(), c.project(), c.database(), 300); point.Base != want {
			t.Errorf("the recovery starts from snapshot %d (%v), want %d", point.Base, err, want)
		}
	}
	wantBase(2)
	onlyInS3(v)
	wantBase(1)
	if r, err := a.Latest(t.Context(), v, c.database()); err != nil || r.Time != 301 {
		t.Errorf("the named snapshot is rolled forward until %d: %v", r.Time, err)
	}

	onlyInS3(c.State().VolumeSnapshot("shop", 1))
	wantBase(0)
	c.want("n1", "[] gaps [], node n1: 3")
	if !neededBy(c.State(), "shop")(segments(first, 1, 2)[0]) {
		t.Error("the WAL expires, although the bucket may be configured again")
	}
	clear(c.own("n1").ordered)
	if c.settle("n1"); c.project().LastSnapshot != 3 {
		t.Error("no new base is requested")
	}
	c.useS3()
	wantBase(2)
}

func TestABaseInAnUnconfiguredBucketDisplacesNoWAL(t *testing.T) {
	c := newCluster(t, "n1")
	var last *fsm.VolumeSnapshot
	for i := range uint64(3) {
		b := base(first, 1, i+1).DatabaseBase
		b.Service, b.Volume, b.Time = "", "data", b.Time+fsm.Time(i)*window
		last = c.AddBases(t, "shop", "", b)
		c.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(i+1) * fsm.Millis(window)})
	}
	oldest := segments(first, 1, 1)[0]
	if neededBy(c.State(), "shop")(oldest) {
		t.Error("the WAL before the window is kept")
	}
	c.Must(t, fsm.SnapshotS3Copy{Ref: last.Ref(), S3: "s3://bucket/shop"}, fsm.SnapshotCopy{Ref: last.Ref(), Node: "n1", Lost: true})
	if !neededBy(c.State(), "shop")(oldest) {
		t.Error("the window ends at a base that may be gone")
	}
}

func TestABaseWhoseCopiesWereWithdrawnIsRolledForward(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 1))
	ref := c.State().VolumeSnapshot("shop", 1).Ref()
	c.Must(t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/shop"}, fsm.SnapshotS3Copy{Ref: ref}, fsm.SnapshotCopy{Ref: ref, Node: "n1", Lost: true})
	v := c.State().VolumeSnapshot("shop", 1)
	if r, err := c.nodes["n1"].Latest(t.Context(), v, c.database()); err != nil || r.Time != 201 {
		t.Errorf("the snapshot is rolled forward until %d: %v", r.Time, err)
	}
}

func TestABaseKeepsItsWALAfterItsCopyInS3WasWithdrawn(t *testing.T) {
	c := newCluster(t, "n1")
	b := base(first, 1, 1).DatabaseBase
	b.Service, b.Volume = "", "data"
	v := *c.AddBases(t, "shop", "", b)
	v.Number, v.Root, v.S3 = 2, "sha256:"+strings.Repeat("b", 64), "s3://bucket/shop"
	c.Must(t, fsm.SnapshotDelete{Project: "shop", Number: 1},
		fsm.SnapshotsImport{Project: "shop", Key: *cmp.Or(c.project().SnapshotKey, &fsm.Sealed{Key: "k1", Box: []byte("box")}), Last: 2, Snapshots: []fsm.VolumeSnapshot{v}})
	c.Must(t, fsm.SnapshotS3Copy{Ref: c.State().VolumeSnapshot("shop", 2).Ref()})
	if !neededBy(c.State(), "shop")(segments(first, 1, 2)[0]) {
		t.Error("the WAL expires, although the database's volume may be intact")
	}
}

func TestAReadIsRetriedWhileItsStoreIsUnavailable(t *testing.T) {
	f := segments(first, 1, 1)[0]
	sealed := snapshot.Key{1}.Seal(f.String(), content(f)) // outside the bubbles, which cannot share the encoder's channel
	for failure, want := range map[error]int{errors.New("connection refused"): 3, fs.ErrNotExist: 1} {
		synctest.Test(t, func(t *testing.T) {
			from := &flakyStore{failure: failure, sealed: sealed}
			v := survey{stores: []store{from}, listings: []listing{{Files: []spool.File{f}}}}
			if _, err := v.read(t.Context(), snapshot.Key{1}, f, new(sync.Map)); from.gets != want || (err == nil) != (want == 3) {
				t.Errorf("after %q: %d attempts and the error %v, want %d attempts", failure, from.gets, err, want)
			}
		})
	}
}

func TestAStoreThatHasFailedIsReadLast(t *testing.T) {
	f, key := segments(first, 1, 1)[0], snapshot.Key{1}
	sealed, listed := key.Seal(f.String(), content(f)), listing{Files: []spool.File{f}}
	hung, healthy := &flakyStore{failure: context.DeadlineExceeded}, &flakyStore{sealed: sealed, gets: 2}
	v := survey{stores: []store{hung, healthy}, listings: []listing{listed, listed}}
	var unavailable sync.Map
	for range 3 {
		if _, err := v.read(t.Context(), key, f, &unavailable); err != nil || hung.gets != 1 {
			t.Fatalf("%d requests to the store that failed, want 1: %v", hung.gets, err)
		}
	}
}

// flakyStore fails twice, and then returns a file.
type flakyStore struct {
	s3Store
	failure error
	sealed  []byte
	gets    int
}

func (s *flakyStore) get(context.Context, spool.File) ([]byte, error) {
	if s.gets++; s.gets < 3 {
		return nil, s.failure
	}
	return bytes.Clone(s.sealed), nil
}

func TestABaseIsRequestedDuringARecovery(t *testing.T) {
	c := newCluster(t, "n1")
	own := c.own("n1")
	own.space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "data", Target: fsm.PointInTime{Base: 1, Time: 150}})
	own.sizes[segments(first, 1, 1)[0]] = maxLimit
	clear(own.ordered)
	c.write(2)
	if v := c.State().VolumeSnapshot("shop", 3); v == nil || v.Recovered != nil || c.project().LastSnapshot != 3 {
		t.Errorf("there are %d snapshots, want the base, the recovery and a new base", c.project().LastSnapshot)
	}
}

func TestABaseIsRequestedBeforeTheOtherNodesEvictItsWAL(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	own, other := c.own("n1"), c.own("n2")
	own.space = func() (int64, int64, error) { return 1 << 40, 1 << 40, nil }
	other.space = func() (int64, int64, error) { return minLimit, minLimit, nil }
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	own.sizes[segments(first, 1, 1)[0]] = minLimit // more than half of the other node's limit
	for _, to := range own.targets {               // the limit is known already if the first send has overtaken the check for a primary
		to.limit = 0
	}
	for _, listed := range []bool{false, true} {
		if clear(own.ordered); listed {
			clear(own.targets)
			c.settle("n1")
		}
		if c.write(2); (c.project().LastSnapshot > 1) != listed {
			t.Errorf("the other node's limit is known: %t; there are %d snapshots", listed, c.project().LastSnapshot)
		}
	}
}
