package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// snapshotLog is a cluster whose project "db" has the volume "data" on n1.
type snapshotLog struct {
	*fsmtest.Log
	t *testing.T
}

func newSnapshotLog(t *testing.T, policy fsm.SnapshotPolicy, compose bool) snapshotLog {
	var nodes []fsm.Node
	for _, id := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, fsm.Node{ID: id, ClusterAddr: id + ":1", Engine: fsm.EngineDocker})
	}
	l := snapshotLog{fsmtest.New(t, fsm.DefaultSettings(), nodes...), t}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec, volumes := fsm.DefaultSpec(), []fsm.Volume{{Name: "data", Path: "/data"}}
	if spec.Snapshots = policy; compose {
		db := fsmtest.Service("postgres", "a")
		db.Spec.Container.Volumes = volumes
		l.DeployServices(t, "db", "n1", spec, db, fsmtest.Service("web", "b"))
	} else {
		spec.Container.Volumes = volumes
		l.DeployImage(t, "db", "n1", spec)
	}
	return l
}

func (l snapshotLog) project() *fsm.Project { return l.State().Project("db") }

// finish reports the newest snapshot, at the given time.
func (l snapshotLog) finish(at fsm.Time, failure string) fsm.SnapshotRef {
	l.t.Helper()
	report := fsm.SnapshotReport{Ref: l.State().VolumeSnapshot("db", l.project().LastSnapshot).Ref(), Error: failure}
	if failure == "" {
		report.Root = "sha256:" + strings.Repeat("a", 64)
	}
	cmd := fsm.NewCommand(report, "test")
	cmd.Time = max(cmd.Time, at)
	if r := l.Append(cmd)[0]; r.Err != nil {
		l.t.Fatal(r.Err)
	}
	return report.Ref
}

func (l snapshotLog) refuse(code errs.Code, b fsm.Body) {
	l.t.Helper()
	if err := l.Try(b); errs.CodeOf(err) != code {
		l.t.Fatalf("%+v: got %v, want %s", b, err, code)
	}
}

// report finishes the current phase of the restore and checks the next one.
func (l snapshotLog) report(failure string, next fsm.RestorePhase, existing ...string) {
	l.t.Helper()
	r := l.project().Restore
	l.Must(l.t, fsm.RestoreReport{Project: "db", ID: r.ID, Phase: r.Phase, Error: failure, Existing: existing})
	if r = l.project().Restore; r.Phase != next {
		l.t.Fatalf("the restore is %+v, want phase %s", r, next)
	}
}

func restoreOf(number uint64) fsm.RestoreStart {
	return fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: number}
}

func TestSnapshotRetention(t *testing.T) {
	const hour = 3_600_000
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: hour, KeepHourly: 6, KeepDaily: 3, KeepWeekly: 1}, false)
	start := (fsm.Now()/(24*hour) + 1) * 24 * hour
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	for i := range fsm.Time(96 + 10) { // snapshots 2 to 97 cover four days, and the rest fail
		l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"}, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		if i >= 96 {
			l.finish(start+i*hour, "disk full")
		} else if ref := l.finish(start+i*hour, ""); ref.Number == 3 {
			l.Must(t, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
		}
	}
	var got []uint64
	for _, v := range l.State().VolumeSnapshots("db") {
		got = append(got, v.Number)
	}
	// The manual one, the only one on another node, two more days, six hours, and three failures.
	if want := []uint64{1, 3, 49, 73, 92, 93, 94, 95, 96, 97, 105, 106, 107}; !slices.Equal(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
	l.Must(t, fsm.ProjectDelete{Name: "db"})
	if left := l.State().VolumeSnapshots(""); len(left) > 0 {
		t.Errorf("%d snapshots outlive their project", len(left))
	}
}

func TestAMovedVolumeKeepsItsHistoryBesideAnother(t *testing.T) {
	t.Run("in use", func(t *testing.T) { testMergedHistories(t, false) })
	t.Run("unmounted", func(t *testing.T) { testMergedHistories(t, true) })
}

func testMergedHistories(t *testing.T, unmount bool) {
	const hour = 3_600_000
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec, db, web := fsm.DefaultSpec(), fsmtest.Service("postgres", "a"), fsmtest.Service("web", "c")
	spec.Snapshots = fsm.SnapshotPolicy{Every: hour, KeepHourly: 24, KeepDaily: 7, KeepWeekly: 1}
	db.Spec.Container.Volumes, web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.Volume{{Name: "files", Path: "/files"}}
	l.DeployServices(t, "db", "n1", spec, db, web)
	l.MoveVolume(t, "db", "files", "n2")
	start := (fsm.Now()/hour + 1) * hour
	for i := range fsm.Time(12) {
		for _, node := range []string{"n1", "n2"} {
			l.Must(t, fsm.SnapshotOrder{Project: "db", Node: node})
			l.finish(start+i*hour, "")
		}
	}
	l.MoveVolume(t, "db", "data", "n2")
	want := 13
	if unmount {
		want--
		l.DeployServices(t, "db", "n2", spec, web)
	}
	l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n2"})
	l.finish(start+12*hour, "")
	kept := map[string]int{}
	for _, v := range l.State().VolumeSnapshots("db") {
		for _, name := range v.Volumes {
			if v.Trigger == fsm.SnapshotSchedule {
				kept[name]++
			}
		}
	}
	if kept["data"] != want || kept["files"] != 13 {
		t.Errorf("the numbers of hourly snapshots are %v", kept)
	}
}

func TestARestoreCountsOnlyForItsOwnVolume(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	db := fsmtest.Service("postgres", "b")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	restore := restoreOf(l.finish(0, "").Number)
	restore.Volume = "data"
	l.Must(t, restore)
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
	if s, v := l.State(), l.State().VolumeSnapshot("db", 1); !s.RestoredSince(v, "data") || s.RestoredSince(v, "files") {
		t.Errorf("data: %t, files: %t", s.RestoredSince(v, "data"), s.RestoredSince(v, "files"))
	}
}

func TestAMovedVolumeFindsTheSnapshotThatItShares(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	spec, db, web := fsm.DefaultSpec(), fsmtest.Service("postgres", "a"), fsmtest.Service("web", "c")
	db.Spec.Container.Volumes, web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.Volume{{Name: "files", Path: "/files"}}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.DeployServices(t, "db", "n1", spec, db, web)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "disk full")
	for _, node := range []string{"n2", "n3"} {
		l.MoveVolume(t, "db", "data", node)
		l.Must(t, fsm.SnapshotDelete{Project: "db", Number: l.project().LastSnapshot})
		if v := l.State().LatestSnapshot("db", "data", node); v == nil || v.Number != 1 {
			t.Errorf("on %s, the newest snapshot is %+v", node, v)
		}
	}
}

func TestRestoreKeepsServicesStoppedUntilTheDataIsComplete(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
		l.Must(t, fsm.SnapshotCreate{Project: "db"})
		l.refuse(errs.Conflict, restoreOf(1))
		l.finish(0, "")
		l.Must(t, restoreOf(1))
		l.report("damaged", fsm.RestoreFailed)
		if slices.ContainsFunc(l.State().ActiveWorkloads(l.project()), func(w *fsm.Deployment) bool { return w.Stopped }) {
			t.Fatal("a damaged snapshot stopped a service")
		}

		l.Must(t, restoreOf(1))
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreSnapshotting, "data")
		l.finish(0, "")
		l.report("", fsm.RestoreWriting)
		for _, b := range []fsm.Body{restoreOf(2), fsm.SnapshotCreate{Project: "db"}, fsm.SnapshotDelete{Project: "db", Number: 1}, fsm.SnapshotDelete{Project: "db", Number: 2}} {
			l.refuse(errs.Conflict, b)
		}
		l.report("disk full", fsm.RestoreWriting)
		l.Must(t, restoreOf(2))
		l.report("damaged", fsm.RestoreVerifying)
		for _, w := range l.State().ActiveWorkloads(l.project()) {
			if blocked := l.State().CheckVolumePlacement(w, "n1") != nil; blocked != w.HasVolumes() || w.Stopped != w.HasVolumes() {
				t.Errorf("service %q: blocked %t, stopped %t", w.Service, blocked, w.Stopped)
			}
		}
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreWriting, "data") // partly written data is not snapshotted
		l.report("", fsm.RestoreComplete)
		if r := l.project().Restore; !r.Started || r.Error != "" || r.Previous != 2 {
			t.Errorf("the restore is %+v", r)
		}
	}
}

func TestRestoreFailsIfTheCurrentDataCannotBeSnapshotted(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	l.Must(t, restoreOf(1))
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "data")
	l.finish(0, "disk full")
	l.report("", fsm.RestoreFailed)
	if r := l.project().Restore; !r.Started || !strings.Contains(r.Error, "disk full") {
		t.Errorf("the restore is %+v", r)
	}
}

func TestRestoreRequiresALostNodeToBeRemoved(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
		l.Must(t, fsm.SnapshotCreate{Project: "db"})
		l.Must(t, fsm.SnapshotCopy{Ref: l.finish(0, ""), Node: "n3"}, fsm.SnapshotCreate{Project: "db"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "no contact"})
		l.refuse(errs.Conflict, restoreOf(1))
		l.refuse(errs.Conflict, fsm.RestoreStart{ID: fsm.NewID(), Project: "db", Snapshot: 1, To: "n2"})
		l.Must(t, fsm.NodeRemove{ID: "n1"}, restoreOf(1))
		if v := l.State().VolumeSnapshot("db", 2); v.Status != fsm.SnapshotFailed {
			t.Errorf("the removed node's snapshot is %s", v.Status)
		}
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreWriting)
		l.report("", fsm.RestoreComplete)
		if got, want := l.project().Volumes, []fsm.VolumeRecord{{Name: "data", Node: "n3", Path: "/data"}}; !slices.Equal(got, want) || !l.project().Restore.Started {
			t.Errorf("the volumes are %+v, and the restore is %+v", got, l.project().Restore)
		}
		for _, w := range l.State().ActiveWorkloads(l.project()) {
			if nodes := l.State().VolumeNodes(w); w.HasVolumes() && !slices.Equal(nodes, []string{"n3"}) {
				t.Errorf("service %q would start on %v", w.Service, nodes)
			}
		}
	}
}

func TestDisablingTheScheduleKeepsSnapshots(t *testing.T) {
	const week = 7 * 24 * 3_600_000
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: week, KeepWeekly: 52}, false)
	for i := range fsm.Time(30) {
		l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		l.finish(fsm.Now()+i*week, "")
	}
	spec := l.State().ActiveOf(l.project()).Spec
	spec.Snapshots = fsm.SnapshotPolicy{}
	l.DeployImage(t, "db", "n1", spec)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	if got := len(l.State().VolumeSnapshots("db")); got != 31 {
		t.Errorf("kept %d of 31 snapshots", got)
	}
}

func TestRestoreRefusesDeployments(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	l.Must(t, restoreOf(1))
	live := l.State().ActiveOf(l.project())
	for _, next := range []fsm.RestorePhase{fsm.RestoreStopping, fsm.RestoreWriting, fsm.RestoreComplete} {
		l.refuse(errs.Conflict, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "db", Source: live.Source, Spec: live.Spec})
		if next != fsm.RestoreStopping {
			l.refuse(errs.Conflict, fsm.ProjectStart{ID: fsm.NewID(), Project: "db"})
		}
		l.report("", next)
	}
	if r := l.project().Restore; !r.Started {
		t.Errorf("the restore is %+v", r)
	}
}

func TestRestoreIsRefusedWhileAPreviewUsesTheVolumes(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	live, id := l.State().ActiveOf(l.project()), fsm.NewID()
	spec := live.Spec
	spec.Container.Overlap = true
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Source: live.Source, Spec: spec, Preview: true}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	l.FinishImage(t, id, "n1")
	if err := l.Try(restoreOf(1)); err == nil || !strings.Contains(err.Error(), "preview #2") {
		t.Errorf("got %v, want a conflict with the preview", err)
	}
}

func TestAMoveOrRestoreWaitsForAPreviewInProgress(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	id := fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Source: l.State().ActiveOf(l.project()).Source, Spec: fsm.DefaultSpec(), Preview: true})
	l.refuse(errs.Conflict, restoreOf(1))
	l.refuse(errs.Conflict, fsm.MoveStart{ID: fsm.NewID(), Project: "db", To: "n2"})
	l.Must(t, fsm.DeploymentCancel{ID: id}, restoreOf(1))
}

func TestAPreviewKeepsItsGeneratedVariables(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	id := fsm.NewID()
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9},
		fsm.DeploymentCreate{ID: id, Project: "db", Source: l.State().ActiveOf(l.project()).Source, Spec: fsm.DefaultSpec(), Preview: true},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	for len(l.State().Deployment(id).Members) == 0 {
		report := fsmtest.ServiceReports(l.State().Deployment(id), []fsm.Service{fsmtest.Service("web", "b")})[0]
		if report.Services != nil {
			report.Generated = map[string]fsm.Sealed{"SERVICE_PASSWORD_DB": {Key: "k1", Box: []byte("box")}}
		}
		l.Must(t, report)
	}
	if own := l.State().Deployment(id).Spec.Env; len(l.project().Env) != 0 || len(own) != 1 {
		t.Errorf("the project has %v, and the preview %v", l.project().Env, own)
	}
}

func TestInterruptedSnapshotIsAbandoned(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	attempt := fsm.SnapshotAttempt{Ref: l.State().VolumeSnapshot("db", 1).Ref()}
	for _, want := range []fsm.SnapshotStatus{fsm.SnapshotPending, fsm.SnapshotPending, fsm.SnapshotPending, fsm.SnapshotFailed} {
		l.Must(t, attempt)
		if v := l.State().VolumeSnapshot("db", 1); v.Status != want || v.Abandoned() != (v.Error != "") {
			t.Fatalf("the snapshot is %+v, want %s", v, want)
		}
	}
	l.refuse(errs.StaleReport, attempt)
}

func TestSnapshotInstantIsNeverAfterItsReport(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	for delay, want := range map[fsm.Millis]fsm.Time{2000: 2000, 1 << 62: 60_000} {
		l.Must(t, fsm.SnapshotCreate{Project: "db"})
		v := l.State().VolumeSnapshot("db", l.project().LastSnapshot)
		cmd := fsm.NewCommand(fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64), Delay: delay, Sizes: map[string]int64{"data": 7, "other": 1}}, "test")
		cmd.Time = v.CreatedAt + 60_000
		l.Append(cmd)
		if got := l.State().VolumeSnapshot("db", v.Number); got.Instant() != v.CreatedAt+want || len(got.Sizes) != 1 || got.Sizes["data"] != 7 {
			t.Errorf("after a delay of %d ms, the snapshot is %+v", delay, got)
		}
	}
}

func TestALeavingNodeCanWithdrawADamagedCopy(t *testing.T) {
	l := withSnapshot(t, false)
	ref := l.State().VolumeSnapshot("db", 1).Ref()
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotCopy{Ref: ref, Node: "n2"}, fsm.NodeRemove{ID: "n2"}, fsm.SnapshotCopy{Ref: ref, Node: "n2", Lost: true})
	l.refuse(errs.NotFound, fsm.SnapshotCopy{Ref: ref, Node: "n2"})
	if v := l.State().VolumeSnapshot("db", 1); slices.Contains(v.Copies, "n2") {
		t.Errorf("the copies are %v", v.Copies)
	}
}

// Deploying requires a lower role than deleting a snapshot.
func TestLowerRetentionSparesExistingSnapshots(t *testing.T) {
	const hour = 3_600_000
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: hour, KeepHourly: 20, KeepDaily: 1, KeepWeekly: 1}, false)
	at := l.State().LogTime
	hourly := func(n int) {
		for range n {
			at += hour
			l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
			l.finish(at, "")
		}
	}
	hourly(10)
	spec := l.State().ActiveOf(l.project()).Spec
	spec.Snapshots.KeepHourly = 1
	l.DeployImage(t, "db", "n1", spec)
	if hourly(10); l.State().VolumeSnapshot("db", 1) == nil || l.State().VolumeSnapshot("db", 11) != nil {
		t.Errorf("%d snapshots are left, want the ten old ones and five new ones", len(l.State().VolumeSnapshots("db")))
	}
	if hourly(10); len(l.State().VolumeSnapshots("db")) != 5 {
		t.Errorf("%d snapshots are left after the old limit has expired, want 5", len(l.State().VolumeSnapshots("db")))
	}
}

// Version 0.3.0 ignores the field, so it would create snapshots that a later version does not.
func TestSnapshotOfOneVolumeRequiresLevel9(t *testing.T) {
	cmd := fsm.NewCommand(fsm.SnapshotCreate{Project: "db", Volume: "other"}, "test")
	if got := cmd.Needs; got != fsm.Level9 {
		t.Errorf("the command needs level %d", got)
	}
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	if r := l.Append(cmd)[0]; r.Err != nil || l.project().LastSnapshot != 1 {
		t.Errorf("level 8 did not ignore the volume: %v", r.Err)
	}
}

func TestRetentionKeepsAHeldSnapshotThatCannotBeRead(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000, KeepDaily: 7}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	start := (l.State().LogTime/86_400_000 + 1) * 86_400_000 // midnight, so that the later snapshots are in one hour
	for i := range fsm.Time(8) {
		l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		if ref := l.finish(start+min(i, 1)*86_400_000+i*60_000, ""); i == 0 {
			l.Must(t, fsm.SnapshotCopy{Ref: ref, Node: "n1", Lost: true})
		}
	}
	if l.State().VolumeSnapshot("db", 1) == nil || l.State().VolumeSnapshot("db", 2) != nil {
		t.Errorf("the snapshots are %+v, want the daily one and the newest", l.State().VolumeSnapshots("db"))
	}
}

func TestAPromotedPreviewDoesNotReplaceTheLiveVolume(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	live, id, promotion := l.State().ActiveOf(l.project()), fsm.NewID(), fsm.NewID()
	spec := live.Spec
	spec.Container.Overlap, spec.Container.Volumes = true, []fsm.Volume{{Name: "scratch", Path: "/data"}}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.DeploymentCreate{ID: id, Project: "db", Source: live.Source, Spec: spec, Preview: true},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	l.FinishImage(t, id, "n1")
	l.Must(t, fsm.DeploymentRollback{ID: promotion, Project: "db", Target: id})
	if err := l.State().CheckVolumeChange(l.State().Deployment(promotion)); err == nil || !strings.Contains(err.Error(), "scratch") {
		t.Errorf("got %v", err)
	}
}

// upgradeOnTheHour raises the level to 9, and advances the log time to a full hour, so that the next snapshots are in one hour.
// One command advances it only by some minutes.
func (l snapshotLog) upgradeOnTheHour() {
	for next := (l.State().LogTime/oneHour + 1) * oneHour; l.State().LogTime < next; {
		l.tryLater(fsm.Millis(next-l.State().LogTime), fsm.ClusterLevel{Level: fsm.Level9})
	}
}

func TestAStoppedProjectKeepsItsEarlierSnapshots(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000}, false)
	l.upgradeOnTheHour()
	for i := range 12 {
		if i == 2 && l.tryLater(1, fsm.ProjectStop{Project: "db"}) != "" {
			t.Fatal("the stop was refused")
		}
		l.tryLater(1, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		l.finish(l.State().LogTime+60_000, "")
	}
	if all := l.State().VolumeSnapshots("db"); len(all) != 7 || all[1].Number != 2 {
		t.Errorf("%d snapshots are left, want the two from before the stop and the newest five", len(all))
	}
}

func TestADatabaseCanRunWhileAStoppedProjectKeepsItsSnapshots(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	services := fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1")
	r.Deploy(services)
	l := snapshotLog{Log: r.Log, t: t}
	snapshots := func(count int) int {
		for range count {
			l.tryLater(1, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
			l.tryLater(1, fsm.SnapshotReport{Ref: l.State().VolumeSnapshot("shop", l.State().Project("shop").LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
		}
		return len(l.State().VolumeSnapshots("shop"))
	}
	start := func(service string) {
		r.Repair()
		id := fsm.NewID()
		r.Must(t, fsm.ProjectStart{ID: id, Project: "shop", Services: []string{service}})
		r.Advance(id, services, nil)
	}
	l.upgradeOnTheHour()
	before := snapshots(2)
	l.tryLater(1, fsm.ProjectStop{Project: "shop"})
	start("db")
	snapshots(3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "2", "1")) // web stays stopped
	if got := snapshots(8); got != before+5 {
		t.Errorf("%d snapshots are left, want the %d from before the stop and the newest five", got, before)
	}
	if start("web"); snapshots(1) >= before+5 {
		t.Error("the snapshots from before the stop do not expire")
	}
}

func TestRetentionAppliesIfEverySnapshotFallsInAStop(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000}, false)
	l.upgradeOnTheHour()
	spec := l.State().ActiveOf(l.project()).Spec
	for range 12 {
		l.tryLater(1, fsm.ProjectStop{Project: "db"})
		l.tryLater(1, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		l.finish(l.State().LogTime+60_000, "")
		l.DeployImage(t, "db", "n1", spec)
	}
	if all := l.State().VolumeSnapshots("db"); len(all) != 6 || l.project().LastSnapshot != 12 {
		t.Errorf("%d of %d snapshots are left, want the five from before the last stop and one more", len(all), l.project().LastSnapshot)
	}
}

func TestTheLastSnapshotOfAVolumeOutlivesAReadError(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	l.Must(t, fsm.SnapshotCopy{Ref: l.finish(l.State().LogTime, ""), Node: "n1", Lost: true})
	spec := l.State().ActiveOf(l.project()).Spec
	spec.Container.Volumes = []fsm.Volume{{Name: "other", Path: "/other"}}
	l.DeployImage(t, "db", "n1", spec)
	for range 7 {
		l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		l.finish(l.State().LogTime+60_000, "")
	}
	if l.State().VolumeSnapshot("db", 1) == nil {
		t.Error("the only snapshot of the unused volume was deleted")
	}
}

func TestReplacedDataOutlivesFurtherAttemptsForAWeek(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000}, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	for range 6 {
		l.replaceData(restoreOf(1))
	}
	if got := l.State().VolumeSnapshot("db", 2).ReplacedBy; got != "snapshot 1" {
		t.Errorf("the first data was replaced by %q", got)
	}
	for _, days := range []fsm.Time{3, 8} {
		l.Must(t, fsm.ClusterUptime{Uptime: fsm.Millis(days * 24 * oneHour)}, fsm.SnapshotCreate{Project: "db"})
		l.finish(fsm.Now()+days*24*oneHour, "")
		if kept := l.State().VolumeSnapshot("db", 2) != nil; kept != (days == 3) {
			t.Errorf("after %d days, the data that the first restore replaced is kept: %t", days, kept)
		}
	}
}
