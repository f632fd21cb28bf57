package fsm_test

import (
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

// withUnconfiguredBucket returns a cluster whose snapshots_to has been unset. Snapshot 1 has a copy on n3. The next ones are
// on n1 and in the former bucket.
func withUnconfiguredBucket(t *testing.T, level fsm.Level, inBucket int) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000, KeepHourly: 1, KeepDaily: 1, KeepWeekly: 1}, false)
	if level != fsm.Level8 {
		l.Must(t, fsm.ClusterLevel{Level: level})
	}
	l.SetSnapshotsTo(t, "s3://bucket")
	l.Must(t, fsm.SnapshotCopy{Ref: l.scheduleNow(), Node: "n3"})
	for range inBucket {
		l.Must(t, fsm.SnapshotS3Copy{Ref: l.scheduleNow(), S3: "s3://bucket/db"})
	}
	l.SetSnapshotsTo(t, "")
	return l
}

func (l snapshotLog) scheduleNow() fsm.SnapshotRef {
	l.Must(l.t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	return l.finish(0, "")
}

func TestRetentionDoesNotRelyOnAnUnconfiguredBucket(t *testing.T) {
	for level, want := range map[fsm.Level]bool{fsm.Level8: false, fsm.Level9: true} {
		l := withUnconfiguredBucket(t, level, 2)
		for range 8 {
			l.scheduleNow()
		}
		if kept := l.State().VolumeSnapshot("db", 1) != nil; kept != want {
			t.Errorf("level %d: the only snapshot on another node is kept: %t", level, kept)
		}
	}
}

func TestFailoverDoesNotRelyOnAnUnconfiguredBucket(t *testing.T) {
	for level, want := range map[fsm.Level]uint64{fsm.Level8: 2, fsm.Level9: 1} {
		l := withUnconfiguredBucket(t, level, 1)
		l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
		s := l.State()
		if plan := s.PlanFailover(l.project(), "n1", "", 0); plan.Snapshot.Number != want || s.LatestReplicatedSnapshot("db", "data", "n1").Number != want {
			t.Errorf("level %d: the plan or the status does not use snapshot %d: %+v", level, want, plan.Snapshot)
		}
		if plan := s.PlanFailover(l.project(), "n1", "", 2); plan.Refused != nil {
			t.Errorf("level %d: a snapshot that a user has named: %v", level, plan.Refused)
		}
		l.SetSnapshotsTo(t, "s3://bucket")
		if plan := l.State().PlanFailover(l.project(), "n1", "", 0); plan.Snapshot.Number != 2 {
			t.Errorf("level %d: with the bucket configured again, the plan uses snapshot %d", level, plan.Snapshot.Number)
		}
	}
}

func TestAnUnconfiguredBucketIsListedAsSuch(t *testing.T) {
	s := withUnconfiguredBucket(t, fsm.Level9, 1).State()
	if v := s.WithS3Status(s.VolumeSnapshot("db", 2)); v.Replicated() || !slices.Equal(v.Locations(), []string{"n1", "S3 (not configured)"}) {
		t.Errorf("the copies are on %v", v.Locations())
	}
}

// withNewestOnlyInBucket returns a cluster with two snapshots of 100 MiB. The only copy of the second is in a bucket that is not configured.
func withNewestOnlyInBucket(t *testing.T, level fsm.Level) snapshotLog {
	l := newPolicyLog(t, level)
	l.deployWith(api.Spec{})
	for range 2 {
		l.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, 100<<20)
	}
	l.leaveOnlyInBucket(2)
	return l
}

func (l snapshotLog) leaveOnlyInBucket(number uint64) {
	ref := l.State().VolumeSnapshot("db", number).Ref()
	l.Must(l.t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/db"}, fsm.SnapshotCopy{Ref: ref, Node: "n1", Lost: true})
}

func TestLatestSnapshotAvoidsAnUnconfiguredBucket(t *testing.T) {
	want := func(l snapshotLog, when string, number uint64) {
		t.Helper()
		if v := l.State().LatestSnapshot("db", "data", "n1"); v == nil || v.Number != number {
			t.Errorf("%s: got %+v, want snapshot %d", when, v, number)
		}
	}
	want(withNewestOnlyInBucket(t, fsm.Level8), "at level 8", 2)
	l := withNewestOnlyInBucket(t, fsm.Level9)
	want(l, "without the bucket", 1)
	l.SetSnapshotsTo(t, "s3://bucket")
	want(l, "with the bucket", 2)
	l.SetSnapshotsTo(t, "")
	l.leaveOnlyInBucket(1)
	want(l, "without any other copy", 2)
}

func TestALossKeepsASnapshotOutsideAnUnconfiguredBucket(t *testing.T) {
	shrunk, emptied := withNewestOnlyInBucket(t, fsm.Level9), withNewestOnlyInBucket(t, fsm.Level9)
	shrunk.snapshotAfter(0, fsm.SnapshotOrder{Node: "n1"}, 0)
	if s := shrunk.State(); !s.StillShrunk(s.VolumeSnapshot("db", 1), "data") {
		t.Error("the alert would not name the snapshot that can be read")
	}
	emptied.startEmpty()
	for name, l := range map[string]snapshotLog{"shrunk": shrunk, "accept-empty": emptied} {
		for _, v := range l.State().VolumeSnapshots("db")[:2] {
			if len(v.Shrunk) != 1 {
				t.Errorf("%s: snapshot %d is not kept", name, v.Number)
			}
		}
	}
}
