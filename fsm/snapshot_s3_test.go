package fsm_test

import (
	"slices"
	"testing"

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
