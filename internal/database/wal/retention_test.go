package wal

import (
	"fmt"
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/spool"
)

const (
	oneHour = fsm.Time(3_600_000)
	oneDay  = 24 * oneHour
)

// timed is the log of a project with a database, and its archive, in simulated time.
type timed struct {
	*fsmtest.Log
	t       *testing.T
	now     fsm.Time
	archive string
	segment uint64
	files   []spool.File
}

func newTimed(t *testing.T) *timed {
	l := &timed{Log: fsmtest.NewArchived(t, "db"), t: t, now: fsm.Now(), archive: first}
	l.do(fsm.SnapshotKey{Project: "shop", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}})
	return l
}

func (l *timed) do(bodies ...fsm.Body) {
	l.t.Helper()
	for _, b := range bodies {
		c := fsm.NewCommand(b, "test")
		c.Time = l.now
		if r := l.Append(c)[0]; r.Err != nil {
			l.t.Fatalf("%s: %v", b.Kind(), r.Err)
		}
	}
}

func (l *timed) pass(d fsm.Time) {
	l.now += d
	l.do(fsm.ClusterUptime{Uptime: l.State().Uptime() + fsm.Millis(d)})
}

func (l *timed) last() *fsm.VolumeSnapshot {
	return l.State().VolumeSnapshot("shop", l.State().Project("shop").LastSnapshot)
}

func (l *timed) report(v *fsm.VolumeSnapshot, running bool) *fsm.VolumeSnapshot {
	r := fsm.SnapshotReport{Ref: v.Ref(), Root: fmt.Sprintf("sha256:%064x", v.Number)}
	if running {
		l.segment++
		r.Bases = []fsm.DatabaseBase{{Service: "db", Volume: "db", Archive: l.archive, Timeline: 1, Position: l.segment*size + 100, Time: l.now}}
		l.files = append(l.files, spool.File{Archive: l.archive, Timeline: 1, Start: l.segment * size, End: (l.segment + 1) * size, LastCommit: int64(l.now + oneHour - 1)})
	}
	l.do(r)
	return l.State().VolumeSnapshot("shop", v.Number)
}

func (l *timed) snapshot(after fsm.Time, running bool) *fsm.VolumeSnapshot {
	l.pass(after)
	l.do(fsm.SnapshotOrder{Project: "shop", Node: "n1"})
	return l.report(l.last(), running)
}

// expire does what collect does on each node.
func (l *timed) expire() {
	keep := neededBy(l.State(), "shop")
	l.files = slices.DeleteFunc(l.files, func(f spool.File) bool { return !keep(f) })
}

func (l *timed) covering(at fsm.Time) (base uint64) {
	for _, r := range reaches(basesOf(l.State(), "shop", l.State().HasCopy), sorted(l.files)) {
		if r.covers(at) {
			base = r.Snapshot
		}
	}
	return base
}

func (l *timed) repair() {
	for _, r := range slices.Collect(l.State().PendingRepairs("n1")) {
		l.do(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
	}
}

func (l *timed) switchTo(base uint64, at fsm.Time) {
	l.do(fsm.DatabaseRecover{Project: "shop", Volume: "db", Target: fsm.PointInTime{Service: "db", Base: base, Time: at}})
	v := l.report(l.last(), false)
	l.do(fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: v.Number})
	for i := 0; l.State().Project("shop").Restore.Active() && i < 20; i++ {
		l.repair()
		if v := l.last(); v.Status == fsm.SnapshotPending {
			l.report(v, false)
			continue
		}
		r := l.State().Project("shop").Restore
		b := fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase}
		if r.Phase == fsm.RestoreStopping {
			b.Existing = []string{"db"}
		}
		l.do(b)
	}
	if v := l.last(); v.Status == fsm.SnapshotPending {
		l.report(v, false)
	}
	l.archive = "00000000000000ff"
}

func (l *timed) startDatabase() {
	id := fsm.NewID()
	l.do(fsm.ProjectStart{ID: id, Project: "shop", Services: []string{"db"}})
	l.RunOn(l.t, id, "n1", func(*fsm.Deployment) []string { return []string{"n1"} }, func(*fsm.Deployment, *fsm.StepReport) {})
}

func TestStartingOnlyTheDatabaseKeepsTheWALFromBeforeALongStop(t *testing.T) {
	for _, switched := range []bool{false, true} {
		t.Run(fmt.Sprint("switch=", switched), func(t *testing.T) {
			l := newTimed(t)
			for range 8 {
				l.snapshot(oneDay, true)
			}
			wanted := l.now - 2*oneDay
			l.pass(oneHour)
			l.do(fsm.ProjectStop{Project: "shop"})
			l.repair()
			for range 20 {
				l.snapshot(oneDay, false)
			}
			l.expire()
			base, before := l.covering(wanted), len(l.files)
			if base == 0 {
				t.Fatal("not recoverable before the start")
			}
			if switched {
				l.switchTo(l.covering(wanted+oneDay), wanted+oneDay)
			}
			l.startDatabase()
			l.snapshot(60_000, true)
			l.expire()
			for range 40 {
				l.snapshot(oneDay, true)
				l.expire()
			}
			if len(l.files) > 25 {
				t.Errorf("%d segments are kept while only the database runs", len(l.files))
			}
			if l.covering(wanted) == 0 {
				t.Errorf("after the start, the time is not recoverable; its base is kept: %v; segments %d -> %d", l.State().VolumeSnapshot("shop", base) != nil, before, len(l.files))
			}
			recent := l.now - 2*oneDay
			l.pass(oneHour)
			l.do(fsm.ProjectStop{Project: "shop"})
			l.repair()
			for range 20 {
				l.snapshot(oneDay, false)
			}
			if l.expire(); l.covering(wanted) == 0 || l.covering(recent) == 0 {
				t.Errorf("after the second stop, the bases for the times before each stop are %d and %d", l.covering(wanted), l.covering(recent))
			}
		})
	}
}

func TestASnapshotThatWasDatedAheadDoesNotEndWhatAStopKeeps(t *testing.T) {
	l := newTimed(t)
	l.now += 365 * oneDay
	l.snapshot(oneHour, true)
	l.now -= 365 * oneDay
	for range 8 {
		l.snapshot(oneDay, true)
	}
	l.pass(oneHour)
	l.do(fsm.ProjectStop{Project: "shop"})
	_, stopped := l.State().StoppedSince(l.State().Project("shop"))
	if f := l.files[len(l.files)-2]; !neededBeforeStop(l.State(), "shop", stopped)(f) {
		t.Errorf("the stop does not keep %v", f)
	}
}

func TestTheWALOfTheLastCopiedBaseIsKept(t *testing.T) {
	l := newTimed(t)
	copied := l.snapshot(oneHour, true)
	l.do(fsm.SnapshotCopy{Ref: copied.Ref(), Node: "n2"})
	for day := 1; day <= 20; day++ {
		l.snapshot(oneDay, true)
		l.expire()
		for _, r := range reaches(basesOf(l.State(), "shop", (*fsm.VolumeSnapshot).Replicated), sorted(l.files)) {
			if r.broken {
				t.Fatalf("day %d: snapshot %d, the only one with a copy on another node, can no longer be rolled forward", day, r.Snapshot)
			}
		}
	}
}

func TestASwitchKeepsTheLastCopyOnAnotherNode(t *testing.T) {
	for _, switched := range []bool{false, true} {
		t.Run(fmt.Sprint("switch=", switched), func(t *testing.T) {
			l := newTimed(t)
			l.SetSnapshotsTo(t, "s3://bucket/snapshots")
			copied := l.snapshot(oneHour, true)
			l.do(fsm.SnapshotCopy{Ref: copied.Ref(), Node: "n2"}, fsm.SnapshotS3Copy{Ref: copied.Ref(), S3: "s3://bucket/snapshots/v1/c1/g/shop.1"})
			for range 20 {
				l.snapshot(oneDay, true)
			}
			if switched {
				l.switchTo(l.last().Number, l.now+1000)
			}
			l.snapshot(oneHour, true)
			if !slices.ContainsFunc(l.State().VolumeSnapshots("shop"), (*fsm.VolumeSnapshot).Replicated) {
				t.Errorf("no snapshot has a copy in S3 or on another node; snapshot %d exists: %v", copied.Number, l.State().VolumeSnapshot("shop", copied.Number) != nil)
			}
		})
	}
}

func TestAFailedRecoveryIsNotDisplacedByFailedSnapshots(t *testing.T) {
	l := newTimed(t)
	v := l.snapshot(oneHour, true)
	l.do(fsm.DatabaseRecover{Project: "shop", Volume: "db", Target: fsm.PointInTime{Service: "db", Base: v.Number, Time: l.now + 1}})
	l.report(l.last(), false)
	for range 20 {
		v = l.snapshot(oneDay, true)
	}
	l.do(fsm.DatabaseRecover{Project: "shop", Volume: "db", Target: fsm.PointInTime{Service: "db", Base: v.Number, Time: l.now + 1}})
	l.do(fsm.SnapshotReport{Ref: l.last().Ref(), Error: "disk full"})
	for range 3 {
		l.pass(oneHour / 6)
		l.do(fsm.SnapshotOrder{Project: "shop", Node: "n1"})
		l.do(fsm.SnapshotReport{Ref: l.last().Ref(), Error: "disk full"})
	}
	for _, v := range slices.Backward(l.State().VolumeSnapshots("shop")) {
		if v.Recovered != nil {
			if v.Status == fsm.SnapshotComplete {
				t.Errorf("--switch chooses snapshot %d, from %d days ago", v.Number, (l.now-v.Recovered.Time)/oneDay)
			}
			break
		}
	}
}
