package wal

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/archiver"
	"kontiki/internal/database/attach"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
)

func TestTheLatestTimeIsRefusedIfTheDatabaseCannotArchiveIt(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.nodes["n1"].Connect = nil
	if err := c.recoverTo("n1", 0); err == nil || !strings.Contains(err.Error(), "the database cannot archive them") {
		t.Errorf("got %v", err)
	}
	must(t, c.recoverTo("n1", 101))
}

func TestTheLatestTimeOfAMissingVolumeIsItsLastArchivedCommit(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.write(2, 3)
	c.Must(t, fsm.SnapshotCreate{Project: "shop"})
	c.finishSnapshot(base(first, 1, 4))
	a := c.nodes["n1"]
	connect := a.Connect
	choose := func() (fsm.PointInTime, error) {
		a.Connect = nil
		defer func() { a.Connect = connect }()
		point, _, err := a.Choose(t.Context(), c.State(), c.project(), c.database(), 0)
		return point, err
	}
	lost := fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.project().VolumeGeneration("data", "n1")}}}
	c.Must(t, lost)
	if got := c.State().RollForwardCommand(c.project(), c.project().Volumes[0]); got != "kontiki db restore shop --at latest --switch" {
		t.Errorf("the command is %q", got)
	}
	if point, err := choose(); err == nil || !strings.HasSuffix(errs.From(err).Hint, "--snapshot 2 --volume data") {
		t.Errorf("without commits after the newest snapshot: %+v, %v", point, err)
	}
	c.write(4, 5)
	if point, err := choose(); err != nil || point.Base != 2 || point.Time != 501 {
		t.Errorf("the recovery is %+v: %v", point, err)
	}
	c.down.Store("n2", true)
	if point, err := choose(); err == nil || !strings.Contains(err.Error(), "failed to list the WAL (node n2)") {
		t.Errorf("without a node: %+v, %v", point, err)
	}
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	if point, err := choose(); err != nil || point.Time != 501 {
		t.Errorf("once that node is lost: %+v, %v", point, err)
	}
	c.write(7)
	if point, err := choose(); err == nil || !strings.Contains(err.Error(), "has a gap") || !strings.HasSuffix(errs.From(err).Hint, "--at 1970-01-01T00:00:00.501Z") {
		t.Errorf("after a gap: %+v, %v", point, err)
	}
}

func TestAForcedPromotionWaitsUntilTheArchivedCommitsAreSaved(t *testing.T) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.write(2)
	c.Must(t, fsm.SnapshotCreate{Project: "shop"})
	c.finishSnapshot(base(first, 1, 3)) // the database has been idle since
	check := func(lsn uint64) error {
		return c.nodes["n1"].CheckPromotion(t.Context(), c.State(), c.project(), c.database(), "", fsm.WALPosition{Timeline: 1, LSN: lsn})
	}
	must(t, check(3*size))
	for _, at := range []fsm.Time{150, 201} {
		if err := check(2 * size); err == nil || !strings.Contains(errs.From(err).Hint, "--at 1970-01-01T00:00:00.201Z") {
			t.Fatalf("before the recovery to %d: %v", at, err)
		}
		c.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "data", Target: fsm.PointInTime{Base: 1, Time: at}})
		if check(2*size) == nil {
			t.Fatal("a pending recovery counts")
		}
		c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", c.project().LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("b", 64)})
	}
	must(t, check(2*size))
	c.down.Store("S3", true)
	if err := check(3 * size); err == nil || !strings.Contains(err.Error(), "cannot check") {
		t.Errorf("without S3: %v", err)
	}
}

func TestASnapshotOfAStoppedDatabaseDoesNotHideTheWAL(t *testing.T) {
	c := newCluster(t, "n1", "n2")
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.Must(t, fsm.SnapshotCreate{Project: "shop"})
	stopped := c.State().VolumeSnapshot("shop", 2).Ref()
	c.Must(t, fsm.SnapshotReport{Ref: stopped, Root: "sha256:" + strings.Repeat("b", 64)}, fsm.SnapshotCopy{Ref: stopped, Node: "n2"})
	if c.write(2); c.project().LastSnapshot != 3 {
		t.Fatal("no base was requested")
	}
	c.Must(t, fsm.SnapshotReport{Ref: c.State().VolumeSnapshot("shop", 3).Ref(), Error: "the pause was too long"})
	clear(c.own("n1").ordered)
	if c.write(3); c.project().LastSnapshot != 3 {
		t.Error("the request was repeated")
	}
	if plan := c.State().PlanFailover(c.project(), "n1", "", 0); len(plan.Replays) != 1 || len(plan.NotReplayed) > 0 {
		t.Errorf("the failover replays %v, and not %v", plan.Replays, plan.NotReplayed)
	}
	c.Must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", Generation: c.project().VolumeGeneration("data", "n1")}}})
	if _, _, err := c.nodes["n1"].Choose(t.Context(), c.State(), c.project(), c.database(), 0); err == nil || !strings.Contains(errs.From(err).Hint, "--snapshot 2") {
		t.Errorf("with commits that predate the snapshot: %v", err)
	}
	later := segments(first, 1, 4)[0]
	later.LastCommit = int64(c.State().VolumeSnapshot("shop", 2).Instant() + maxClockSkew + 1)
	c.edit(func(s *archiver.Status) { s.Files = append(s.Files, later) })
	c.settle("n1")
	if point, _, err := c.nodes["n1"].Choose(t.Context(), c.State(), c.project(), c.database(), 0); err != nil || point.Base != 1 || int64(point.Time) != later.LastCommit {
		t.Errorf("the recovery of the missing volume is %+v: %v", point, err)
	}
}

func TestTheLastSnapshotOfAMoveHasCommitsAfterItsDate(t *testing.T) {
	v := fsm.VolumeSnapshot{CreatedAt: 1000, FinishedAt: 60_000}
	if !passes(30_000, &v) {
		t.Error("a later commit does not pass a snapshot")
	}
	if v.Trigger = fsm.SnapshotMove; passes(30_000, &v) || !passes(70_000, &v) {
		t.Error("only a commit after the end of a move's snapshot passes it")
	}
}

// newerDatabase imports the project crm, with a snapshot of a database that no service runs. Its WAL has later commits.
func newerDatabase(t *testing.T, writer fsm.VolumeWriter) (*cluster, fsm.SnapshotsImport) {
	c := newCluster(t, "n1")
	c.useS3()
	c.write(1)
	c.finishSnapshot(base(first, 1, 1))
	c.write(2, 3)
	v := *c.State().VolumeSnapshot("shop", 1)
	v.S3, v.Volumes, v.Bases = remote.ProjectURL(c.State(), c.project()), []string{"db-data"}, []fsm.DatabaseBase{v.Bases[0]}
	v.Bases[0].Service, v.Bases[0].Volume = "db", "db-data"
	v.WrittenBy = map[string]fsm.VolumeWriter{"db-data": writer}
	key, err := c.sealer().SealSecret(t.Context(), secret.ScopeSnapshots("crm"), "key")
	must(t, err)
	imported := fsm.SnapshotsImport{Project: "crm", Key: key, Last: 1, Snapshots: []fsm.VolumeSnapshot{v}, Volumes: []fsm.VolumeRecord{{Name: "db-data", Node: "n1"}}, Recover: true}
	c.Must(t, imported)
	return c, imported
}

// recoverCRM completes the automatic restore of the volume, and returns the project.
func (c *cluster) recoverCRM(t *testing.T, results ...fsm.Replay) *fsm.Project {
	c.Must(t, fsm.RecoveryStart{ID: fsm.NewID(), Project: "crm", Volume: "db-data", Node: "n1"})
	for r := c.State().Project("crm").Restore; r.Active(); r = c.State().Project("crm").Restore {
		c.Must(t, fsm.RestoreReport{Project: "crm", ID: r.ID, Phase: r.Phase, Replays: results})
	}
	return c.State().Project("crm")
}

func TestADatabaseThatIsNewerThanTheBackupIsRolledForward(t *testing.T) {
	c, _ := newerDatabase(t, fsm.VolumeWriter{Engine: fsm.EnginePostgres, Image: "postgres:17-bookworm", Variable: "DSN"})
	wantRefusal := func() {
		t.Helper()
		err := c.State().CheckRestoredDatabases(&fsm.Deployment{Project: "crm"})
		if err == nil || !strings.Contains(errs.From(err).Hint, "--name db --reuse-volume") {
			t.Fatalf("a deployment gets %v", err)
		}
	}
	wantRefusal() // also before the volume is restored
	v := c.State().VolumeSnapshot("crm", 1)
	db, err := c.State().DatabaseIn(v, "db-data")
	if must(t, err); !db.Former() || db.Workload.Source.Image.Reference != "postgres:17-bookworm" {
		t.Fatalf("the database is %+v", db)
	}
	if r, err := c.nodes["n1"].Latest(t.Context(), v, db); err != nil || r.Time != 301 {
		t.Errorf("the WAL leads to %d: %v", r.Time, err)
	}
	if _, err := (attach.Options{Engine: fsm.EnginePostgres}).Reusing(c.State().Project("crm")); err == nil || !strings.Contains(err.Error(), "not been restored yet") {
		t.Errorf("reusing the missing volume returned %v", err)
	}
	if p := c.recoverCRM(t); len(p.Restore.Replays) != 1 || p.Volumes[0].IncompleteReplay != nil {
		t.Errorf("the restore has the replays %+v, and has left out %+v", p.Restore.Replays, p.Volumes[0].IncompleteReplay)
	}
	wantRefusal()
}

func TestAGapIsReportedWhenTheFormerDatabaseStarts(t *testing.T) {
	c, _ := newerDatabase(t, fsm.VolumeWriter{Engine: fsm.EnginePostgres, Image: "postgres:17-bookworm", Declared: true})
	c.recoverCRM(t, fsm.Replay{Volume: "db-data", Until: 201, Error: "the WAL archive has a gap"})
	if _, err := c.State().Database(c.State().Project("crm"), "", fsm.EnginePostgres); err == nil || errs.From(err).Hint != fsm.DatabaseFirst("crm") {
		t.Errorf("before its deployment, the database's error is %v", err)
	}
	db := *c.database().Workload
	db.Project, db.Spec.Container.Volumes = "crm", []fsm.Volume{{Name: "db-data"}}
	later := *c.State()
	later.LogTime += fsm.Time(48 * time.Hour.Milliseconds())
	if v, _, _ := later.SkippedBase(&db); v == nil || v.Number != 1 {
		t.Errorf("the database's deployment would warn of the snapshot %+v", v)
	}
}

func TestARestoreRecordsTheSkippedWALOfADatabaseWithABuiltImage(t *testing.T) {
	c, imported := newerDatabase(t, fsm.VolumeWriter{Engine: fsm.EnginePostgres, Declared: true})
	crm, v := func() *fsm.Project { return c.State().Project("crm") }, imported.Snapshots[0]
	c.recoverCRM(t)
	if x := c.State().PendingReplay(crm(), crm().Volumes[0], c.State().LogTime+fsm.Time(48*time.Hour.Milliseconds())); x == nil || x.Snapshot != 1 {
		t.Fatalf("the skipped WAL is recorded as %+v", x)
	}

	db := *c.database().Workload
	db.Project, db.Service, db.Spec.Container.Volumes = "crm", "db", []fsm.Volume{{Name: "db-data"}}
	app := fsm.Deployment{Project: "crm", Spec: fsm.Spec{Container: fsm.Container{Volumes: db.Spec.Container.Volumes}}}
	if alone, refused := c.State().CheckReplayed(&db), c.State().CheckReplayed(&app); alone != nil || errs.CodeOf(refused) != errs.Conflict {
		t.Errorf("starting the database returns %v, and starting another service returns %v", alone, refused)
	}
	status := c.nodes["n1"].Status(t.Context(), c.State(), crm(), fsm.Database{Service: "db", Workload: &db})
	if want := "kontiki db restore crm db --at 1970-01-01T00:00:00.301Z --switch"; !strings.Contains(strings.Join(status.Warnings, "; "), want) {
		t.Errorf("the warnings are %q", status.Warnings)
	}

	// The state is restored again, and S3 has a snapshot from after the database was started. Its WAL is the one to replay.
	v.Number, v.CreatedAt, v.TakenAt = crm().LastSnapshot+1, c.State().LogTime+1, c.State().LogTime+1
	c.Must(t, fsm.VolumesReport{Project: "crm", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "db-data", Generation: crm().VolumeGeneration("db-data", "n1")}}})
	imported.Last, imported.Snapshots = v.Number, []fsm.VolumeSnapshot{v}
	c.Must(t, imported)
	c.recoverCRM(t)
	if x := crm().Volumes[0].IncompleteReplay; crm().Restore.Snapshot != v.Number || x == nil || x.Snapshot != v.Number {
		t.Errorf("after the restore of snapshot %d, the skipped WAL is recorded as %+v", crm().Restore.Snapshot, x)
	}
}

func TestSkippedWALIsRecordedBehindTheSnapshotOfAStoppedDatabase(t *testing.T) {
	c, imported := newerDatabase(t, fsm.VolumeWriter{Engine: fsm.EnginePostgres, Declared: true})
	stopped := imported.Snapshots[0]
	stopped.Number, stopped.Bases, stopped.CreatedAt, stopped.TakenAt = 2, nil, stopped.CreatedAt+1, stopped.Instant()+1
	imported.Last, imported.Snapshots = 2, append(imported.Snapshots, stopped)
	c.Must(t, imported)
	p := c.recoverCRM(t)
	if x := p.Volumes[0].IncompleteReplay; p.Restore.Snapshot != 2 || x == nil || x.Snapshot != 1 || x.Newer != 2 {
		t.Errorf("after the restore of snapshot %d, the skipped WAL is recorded as %+v", p.Restore.Snapshot, x)
	}
}

// Production keeps writing to the archive whose bases a staging cluster has imported.
func TestARecoveryDoesNotReturnAnotherClustersLaterCommits(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1, 2, 3, 4, 5, 6)
	c.finishSnapshot(base(first, 1, 1))
	c.edit(func(s *archiver.Status) { s.Archive, s.Files = second, nil })
	c.write(3)
	c.finishSnapshot(base(second, 1, 3))
	c.want("n1", "[{100 300} {300 301}] gaps [], node n1: 7")
	must(t, c.recoverTo("n1", 201))
	if err := c.recoverTo("n1", 501); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("a time that only the former archive has: %v", err)
	}
}

// A volume from the trash continues its archive.
func TestARecoveryDoesNotReturnDataThatWasSetAsideAtThatTime(t *testing.T) {
	c := newCluster(t, "n1")
	c.write(1, 2)
	c.finishSnapshot(base(first, 1, 1))
	c.edit(func(s *archiver.Status) { s.Archive, s.Files = second, nil })
	c.write(4, 5)
	c.finishSnapshot(base(second, 1, 4))
	resumed := segments(first, 1, 3)
	resumed[0].LastCommit = 701
	c.edit(func(s *archiver.Status) { s.Archive, s.Files = first, resumed })
	c.settle("n1")
	c.want("n1", "[{100 201} {400 501} {701 701}] gaps [{201 400} {501 701}], node n1: 5")
	for at, want := range map[fsm.Time]string{150: first, 350: "", 450: second, 650: "", 701: first} {
		if _, base, err := c.nodes["n1"].Choose(t.Context(), c.State(), c.project(), c.database(), at); base.Archive != want {
			t.Errorf("a recovery to %d uses archive %q, want %q: %v", at, base.Archive, want, err)
		}
	}
}
