package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// newLineageLog returns a cluster at Level9 whose project "db" has the volume "data" on n1.
func newLineageLog(t *testing.T, policy fsm.SnapshotPolicy) snapshotLog {
	l := newSnapshotLog(t, policy, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	return l
}

// replicate completes the newest snapshot and copies it to the given nodes.
func (l snapshotLog) replicate(nodes ...string) {
	l.t.Helper()
	ref := l.State().VolumeSnapshot("db", l.project().LastSnapshot).Ref()
	l.Must(l.t, fsm.SnapshotReport{Ref: ref, Root: fmt.Sprintf("sha256:%064x", ref.Number)})
	for _, node := range nodes {
		l.Must(l.t, fsm.SnapshotCopy{Ref: ref, Node: node})
	}
}

func (l snapshotLog) snapshotTo(nodes ...string) {
	l.t.Helper()
	l.Must(l.t, fsm.SnapshotCreate{Project: "db"})
	l.replicate(nodes...)
}

// replaceData runs a restore or import on the stopped project. The snapshot of the replaced data is copied to n3.
func (l snapshotLog) replaceData(start fsm.Body) {
	l.t.Helper()
	if !l.State().ActiveOf(l.project()).Stopped {
		l.Must(l.t, fsm.ProjectStop{Project: "db"})
	}
	l.Must(l.t, start)
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "data")
	l.replicate("n3")
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
}

// wantChoice checks the snapshot that a failover from n1 uses, and those that it skips. 0 means none.
func (l snapshotLog) wantChoice(number uint64, skipped ...uint64) fsm.FailoverPlan {
	l.t.Helper()
	plan, none := l.State().PlanFailover(l.project(), "n1", "", 0), &fsm.VolumeSnapshot{}
	var got []uint64
	for _, x := range plan.Skipped {
		got = append(got, x.Number)
	}
	for _, v := range []*fsm.VolumeSnapshot{plan.Snapshot, l.State().LatestReplicatedSnapshot("db", "data", "n1")} {
		if v == nil {
			v = none
		}
		if v.Number != number || !slices.Equal(got, skipped) {
			l.t.Fatalf("chose snapshot %d and skipped %v, want %d and %v", v.Number, got, number, skipped)
		}
	}
	return plan
}

func TestFailoverFollowsTheLineage(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.snapshotTo("n3")
	l.snapshotTo("n3")
	l.replaceData(restoreOf(1))
	l.wantChoice(1, 3, 2)
	if v := l.State().VolumeSnapshot("db", 4); v == nil || v.Trigger != fsm.SnapshotPostRestore {
		t.Fatalf("the snapshot after the restore is %+v", v)
	}
	l.replicate()
	l.wantChoice(1, 4, 3, 2)
	l.Must(t, fsm.SnapshotCopy{Ref: l.State().VolumeSnapshot("db", 4).Ref(), Node: "n3"})
	l.wantChoice(4)

	l.replaceData(restoreOf(3)) // undo the restore
	l.replicate()
	l.wantChoice(3, 6, 5, 4)

	l.replaceData(fsm.VolumeImport{ID: fsm.NewID(), Project: "db", Volume: "data", Node: "n1", Root: "sha256:" + strings.Repeat("b", 64)})
	if plan := l.wantChoice(0, 7, 6, 5, 4, 3); !strings.Contains(plan.Refused.Hint, "--snapshot 7") {
		t.Errorf("the failover is refused with %+v", plan.Refused)
	}
	if plan := l.State().PlanFailover(l.project(), "n1", "", 7); plan.Refused != nil {
		t.Errorf("a snapshot that the user has named is refused: %v", plan.Refused)
	}
	l.replicate("n3")
	l.wantChoice(8)
}

func TestUpgradeDerivesTheLineage(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.snapshotTo("n3")
	l.snapshotTo("n3")
	l.replaceData(restoreOf(1))
	l.wantChoice(3)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.wantChoice(1, 3, 2)
}

func TestUpgradeSnapshotsImportedData(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.snapshotTo("n3")
	l.replaceData(fsm.VolumeImport{ID: fsm.NewID(), Project: "db", Volume: "data", Node: "n1", Root: "sha256:" + strings.Repeat("b", 64)})
	last := l.project().LastSnapshot
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.replicate("n3")
	l.wantChoice(last + 1)
}

func TestUpgradeRecognizesRenumberedSnapshots(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.snapshotTo("n3")
	l.Must(t, catalogOf(1000))
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if own, imported := l.State().VolumeSnapshot("db", 1), l.State().VolumeSnapshot("db", 2); own.Renumbered || !imported.Renumbered {
		t.Errorf("the snapshots are %+v and %+v", own, imported)
	}
}

func TestUpgradeDerivesTheLineageOfARestoreFromARemovedNode(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.snapshotTo("n3")
	l.snapshotTo("n3")
	l.Must(t, fsm.ProjectStop{Project: "db"}, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
	restore := fsm.NewCommand(restoreOf(1), "test")
	restore.Time += 60_000 // later than the snapshots
	if r := l.Append(restore)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if kept, replaced := l.State().VolumeSnapshot("db", 1), l.State().VolumeSnapshot("db", 2); len(kept.Discarded) > 0 || len(replaced.Discarded) == 0 {
		t.Errorf("snapshots 1 and 2 have the discarded volumes %v and %v", kept.Discarded, replaced.Discarded)
	}
}

func TestUpgradeDerivesTheOriginalData(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	three := l.State().ActiveOf(l.project()).Spec
	three.Replicas, three.Container.Overlap = 3, true
	l.DeployReplicas(t, "db", three, "n1", "n2", "n3")
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if nodes := l.State().OriginalNodes(l.State().ActiveOf(l.project()), []string{"n1", "n2", "n3"}); !slices.Equal(nodes, []string{"n1"}) {
		t.Errorf("the original data is on %v", nodes)
	}
}

func TestRecoveryFromS3FollowsTheLineage(t *testing.T) {
	for name, test := range map[string]struct {
		level fsm.Level
		want  uint64
	}{"level 8 catalog": {fsm.Level8, 2}, "level 9 catalog": {fsm.Level9, 1}} {
		source := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		if test.level > fsm.Level8 {
			source.Must(t, fsm.ClusterLevel{Level: test.level})
		}
		source.snapshotTo()
		source.snapshotTo()
		source.replaceData(restoreOf(1))
		b := fsm.SnapshotsImport{Project: "copy", Key: fsm.Sealed{Key: "k1", Box: []byte("sealed")}, Last: 4, Volumes: source.project().Volumes, Recover: true}
		for _, v := range source.State().VolumeSnapshots("db")[:3] {
			entry := *v
			entry.S3 = "s3://bucket/db"
			b.Snapshots = append(b.Snapshots, entry)
		}
		l := newLineageLog(t, fsm.SnapshotPolicy{})
		l.Must(t, b)
		if got := l.State().Project("copy").Recoveries; len(got) != 1 || got[0].Snapshot != test.want {
			t.Errorf("%s: the recoveries are %+v, want snapshot %d", name, got, test.want)
		}
		if got := api.ImportedProjectOf(l.State(), l.State().Project("copy")).Warnings; len(got) == 0 || !strings.Contains(got[0], "skipped snapshot 3: its data was replaced") {
			t.Errorf("%s: the warnings are %q", name, got)
		}
	}
}

func TestAnImportKeepsTheOrderOfRenumberedSnapshots(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.snapshotTo()
	l.lose("data", "n1")
	catalog := catalogOf(1000, 2000, 3000)
	l.Must(t, catalog)
	if got := l.State().ChooseSnapshot(fsm.SnapshotQuery{Project: "db", Volumes: []string{"data"}, Node: "n1"}).Snapshot; got == nil || got.Root != catalog.Snapshots[2].Root {
		t.Errorf("the newest snapshot is %+v", got)
	}
}

func TestRecoveryDoesNotPreferASnapshotThatIsDatedAhead(t *testing.T) {
	now := fsm.Now()
	for _, wrong := range []fsm.Time{now + 365*24*3_600_000, now - 500} { // the wrong date may have passed
		l := newLineageLog(t, fsm.SnapshotPolicy{})
		l.lose("data", "n1")
		catalog := catalogOf(now-3000, wrong, now-1000)
		l.Must(t, catalog)
		if got := l.project().Recoveries; len(got) != 1 || l.State().VolumeSnapshot("db", got[0].Snapshot).Root != catalog.Snapshots[2].Root {
			t.Errorf("the recoveries are %+v", got)
		}
	}
}

func TestASnapshotThatIsDatedAheadDoesNotTakeTheHoldOfALostVolume(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	for _, b := range []fsm.Body{fsm.SnapshotCreate{Project: "db"}, fsm.SnapshotReport{Root: fmt.Sprintf("sha256:%064x", 1)}} {
		if report, ok := b.(fsm.SnapshotReport); ok {
			report.Ref = l.State().VolumeSnapshot("db", 1).Ref()
			b = report
		}
		ahead := fsm.NewCommand(b, "test")
		ahead.Time += 6 * 24 * 3_600_000
		if r := l.Append(ahead)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	l.Must(t, fsm.SnapshotCopy{Ref: l.State().VolumeSnapshot("db", 1).Ref(), Node: "n2"})
	l.snapshotTo("n2")
	l.lose("data", "n1")
	l.Must(t, fsm.VolumeAcceptEmpty{Project: "db"})
	if len(l.State().VolumeSnapshot("db", 2).Shrunk) == 0 {
		t.Error("the last snapshot of the lost data can expire")
	}
}

func TestAutomaticFailoverRefusesASnapshotThatIsDatedAhead(t *testing.T) {
	l := newFailoverLog(t, false, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	renewal := fsm.NewCommand(fsm.LeaseRenew{Node: "n1", Projects: l.State().WantedLeases("n1"), Seen: l.State().Lease("n1").ModifyIndex}, "test")
	renewal.Time -= 3_600_000
	if r := l.Append(renewal)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	if err := l.State().PlanFailovers("n1")[0].CheckAutomatic(renewal.Time); err == nil || !strings.Contains(err.Message, "was set back") {
		t.Errorf("got %v", err)
	}
}

func TestAVolumeThatWasRestoredManuallyIsSnapshotted(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.snapshotTo()
	l.lose("data", "n1")
	l.Must(t, fsm.VolumeAdopt{Project: "db"}, fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: "another"}}})
	if v := l.State().VolumeSnapshot("db", l.project().LastSnapshot); v == nil || v.Trigger != fsm.SnapshotPostRestore {
		t.Errorf("the newest snapshot is %+v", v)
	}
}

// deployMigration enables automatic failover with a deployment that runs a migration. The snapshot before it is copied to n3.
func (l snapshotLog) deployMigration() {
	t := l.t
	t.Helper()
	spec := l.State().ActiveOf(l.project()).Spec
	spec.Failover.MaxLoss, spec.Container.Release = 120_000, []fsm.ReleaseCommand{{Command: []string{"migrate"}}}
	id := fsm.NewID()
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Spec: spec, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:2"}}}, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}},
		fsm.SnapshotOrder{Project: "db", Deployment: id})
	l.replicate("n3")
	l.Must(t, fsm.TaskReport{Deployment: id, Node: "n1", Running: true}, fsm.TaskReport{Deployment: id, Node: "n1", Done: 1})
	l.FinishImage(t, id, "n1")
	l.renewLease(0)
}

func TestUpgradeSnapshotsAfterAMigration(t *testing.T) {
	for _, outdated := range []bool{true, false} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{Every: 60_000}, false)
		l.deployMigration()
		if !outdated {
			l.snapshotTo("n3")
		}
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		if v := l.State().VolumeSnapshot("db", l.project().LastSnapshot); v.Number != 2 || (v.Trigger == fsm.SnapshotPostMigration) != outdated {
			t.Fatalf("outdated %t: the newest snapshot is %+v, and an automatic failover returns %v", outdated, v, l.wantChoice(v.Number).CheckAutomatic(l.State().LogTime))
		}
		if outdated {
			l.replicate("n3")
		}
		if err := l.wantChoice(2).CheckAutomatic(l.State().LogTime); err != nil {
			t.Error(err)
		}
	}
}

func TestFailoverReportsAMigration(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{Every: 60_000})
	l.deployMigration()
	plan := l.wantChoice(1)
	if err := plan.CheckAutomatic(l.State().LogTime); plan.Migration != 2 || plan.Refused != nil || err == nil || !strings.Contains(err.Message, "migration of deployment #2") {
		t.Fatalf("the plan is %+v, and an automatic failover returns %v", plan, err)
	}
	if v := l.State().VolumeSnapshot("db", 2); v == nil || v.Trigger != fsm.SnapshotPostMigration {
		t.Fatalf("the snapshot after the migration is %+v", v)
	}
	l.replicate("n3")
	if plan = l.wantChoice(2); plan.CheckAutomatic(l.State().LogTime) != nil {
		t.Errorf("the plan is %+v", plan)
	}
}

// A migration need not mount the volume, so nothing else would keep its deployment from going live on the old schema.
func TestFailoverFailsADeploymentThatHasMigrated(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.snapshotTo("n2")
	db, migrate := fsmtest.Service("postgres", "a"), fsmtest.Service("migrate", "c")
	db.Spec.Container.Volumes, migrate.OneShot = []fsm.Volume{{Name: "data", Path: "/data"}}, true
	id, live := fsm.NewID(), l.State().ActiveOf(l.project())
	l.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Spec: live.Spec, Source: live.Source, Nodes: []string{"n2"}}, fsm.DeploymentStart{ID: id, Builder: "n2", Targets: []string{"n2"}})
	task := fsm.ChildID(id, "migrate")
	for w := l.State().Deployment(task); w == nil || w.Phase != fsm.PhaseCopyingFiles; w = l.State().Deployment(task) {
		var reports []fsm.StepReport
		for _, w := range l.State().Workloads(l.State().Deployment(id)) {
			reports = append(reports, fsmtest.ServiceReports(w, []fsm.Service{db, migrate, fsmtest.Service("web", "b")})...)
		}
		l.Must(t, reports[0])
	}
	l.Must(t, fsm.TaskReport{Deployment: task, Node: l.State().Deployment(task).Targets[0], Running: true})
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	l.failOver("n1", 1, "data")
	if d := l.State().Deployment(id); d.Status != fsm.StatusFailed || !strings.Contains(d.Failure.Message, "migration") || l.project().Active != live.ID {
		t.Errorf("the deployment is %s: %+v", d.Status, d.Failure)
	}
}

func TestEveryFailoverIsNotified(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	sealed := fsm.Sealed{Key: "k1", Box: []byte("sealed")}
	l.Must(t, fsm.ChannelSet{Name: "ops", Type: fsm.ChannelWebhook, Secrets: map[string]fsm.Sealed{"url": sealed, "key": sealed}, Host: "example.org", Events: []string{fsm.EventsAlerts}})
	l.snapshotTo("n2", "n3")
	l.snapshotTo()
	for _, nodes := range [][2]string{{"n1", "n2"}, {"n2", "n3"}} {
		l.Must(t, fsm.NodeStatus{ID: nodes[0], State: fsm.NodeLost}, fsm.FailoverStart{ID: fsm.NewID(), Project: "db", From: nodes[0]})
		l.finishFailover("", fsm.FailoverComplete, nodes[1])
		l.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: fsm.NewID(), Kind: fsm.AlertFailedOver, Object: "db", Project: "db", Severity: fsm.SeverityWarning, Message: "failed over"}}})
	}
	l.Must(t, fsm.AlertsNote{Alerts: []fsm.AlertNote{{ID: l.project().Failover.ID, Over: true}}})
	got := slices.Collect(l.State().Notices("ops"))
	if len(got) != 4 || !strings.Contains(got[0].Message, "s old") || !strings.Contains(got[0].Message, "skipped snapshot 2: no copy") || !strings.Contains(got[2].Message, "to node n3") {
		t.Fatalf("got %d notifications: %+v", len(got), got)
	}
	for pair := range slices.Chunk(got, 2) { // otherwise an incident stays open
		if pair[0].Event != fsm.NoticeAlert || pair[1].Event != fsm.NoticeOver || pair[0].Began != pair[1].Began {
			t.Errorf("%+v is not resolved by %+v", pair[0], pair[1])
		}
	}
}

// moveToN2 moves the project's volume from n1 to n2.
func (l snapshotLog) moveToN2() { l.t.Helper(); l.move("data", "n2") }

func (l snapshotLog) move(volume, to string) {
	l.t.Helper()
	l.Must(l.t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", Volume: volume, To: to})
	for r := l.project().Restore; r.Moving(); r = l.project().Restore {
		if report := l.project().MoveReport(); r.Phase == fsm.RestoreCopying || r.Phase == fsm.RestoreStopping {
			l.replicate()
		} else {
			report.Finished = true
			l.Must(l.t, report)
		}
	}
}

func TestMoveKeepsItsWayBackUntilHealthy(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.moveToN2()
	live := l.project().Active
	for r := range l.State().PendingRepairs("n2") {
		if r.Kind == fsm.RepairPlace {
			l.Must(t, fsm.RepairReport{ID: r.ID, Node: "n2", Attempt: r.Attempt, Instance: fsm.Instance{Node: "n2", Endpoint: "http://n2:80", Container: "c2"}})
		}
	}
	for _, status := range []fsm.HealthStatus{fsm.HealthUnhealthy, fsm.HealthHealthy} {
		if plan := l.State().PlanFailover(l.project(), "n2", "", 0); plan.Refused != nil || plan.To != "n1" {
			t.Fatalf("before the service is %s, the failover plan is %+v", status, plan)
		}
		l.Must(t, fsm.HealthNote{Deployment: live, Status: status, Instances: []fsm.InstanceNote{{Node: "n2", Status: status}}})
	}
	if left := l.State().VolumeSnapshots("db"); len(left) > 0 {
		t.Errorf("the move has left %d snapshots", len(left))
	}
}

// withTwoServices returns a cluster whose project "db" has a service with the volume "data" and one with "files", both on n1.
func withTwoServices(t *testing.T, spec fsm.Spec) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	db, web := fsmtest.Service("postgres", "a"), fsmtest.Service("web", "c")
	db.Spec.Container.Volumes, web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.Volume{{Name: "files", Path: "/files"}}
	l.DeployServices(t, "db", "n1", spec, db, web)
	return l
}

// failOver fails over from a node as a client does, and checks the volumes and the snapshot.
func (l snapshotLog) failOver(from string, snapshot uint64, volumes ...string) {
	l.t.Helper()
	plan := l.State().PlanFailover(l.project(), from, "", 0)
	if plan.Refused != nil {
		l.t.Fatal(plan.Refused)
	}
	id := fsm.NewID()
	l.Must(l.t, fsm.FailoverStart{ID: id, Project: "db", From: from, To: plan.To, Snapshot: plan.Snapshot.Number}, fsm.FailoverReport{Project: "db", ID: id})
	if f := l.project().Failover; f.Phase != fsm.FailoverComplete || f.Snapshot != snapshot || !slices.Equal(f.Volumes, volumes) || !slices.Equal(f.Warnings(), plan.Warnings()) {
		l.t.Fatalf("the failover is %+v, want %v from snapshot %d", f, volumes, snapshot)
	}
}

func TestMoveKeepsItsWayBackFromANodeWithOtherVolumes(t *testing.T) {
	l := withTwoServices(t, fsm.DefaultSpec())
	l.move("files", "n2")
	l.Must(t, fsm.SnapshotDelete{Project: "db", Number: l.project().LastSnapshot})
	l.move("data", "n2")
	l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	l.failOver("n2", l.project().LastSnapshot, "data")
	if got := l.project().Failover.Warnings(); len(got) != 1 || !strings.HasSuffix(got[0], "on node n2: files") {
		t.Errorf("the warnings are %q", got)
	}
	if v := l.project().Volumes; v[0].Node != "n1" || v[1].Node != "n2" || l.State().PlanFailover(l.project(), "n2", "", 0).Refused == nil {
		t.Errorf("the volumes are %+v, or the one without a snapshot can fail over", v)
	}
}

func TestFailoverPrefersAMovesSnapshotToAnOlderOneOfAllVolumes(t *testing.T) {
	spec := fsm.DefaultSpec()
	spec.Snapshots.Every, spec.Failover.MaxLoss = 60_000, 120_000
	l := withTwoServices(t, spec)
	l.snapshotTo("n3")
	l.move("data", "n2")
	l.move("data", "n1")
	moved := l.project().LastSnapshot
	l.renewLease(0)
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	l.refuse(errs.Conflict, l.expiredFailover()) // only an operator may leave a part of the project behind
	if plan := l.State().PlanFailover(l.project(), "n1", "", 1); len(plan.Volumes) != 2 {
		t.Errorf("with the older snapshot, the plan is %+v", plan)
	}
	l.Must(t, fsm.LeaseRenew{Node: "n1", Seen: l.State().Lease("n1").ModifyIndex}) // releases the lease
	l.failOver("n1", moved, "data")
	l.failOver("n1", 1, "files")
}

// The snapshot of a move that failed with its source does not keep the project from failing over as a whole.
func TestFailoverDuringAMoveIsNotSplit(t *testing.T) {
	l := withTwoServices(t, fsm.DefaultSpec())
	l.snapshotTo("n3")
	l.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", Volume: "data", To: "n2"})
	l.replicate("n2")
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	l.failOver("n1", 1, "data", "files")
}

func TestFailoverOfOtherVolumesDoesNotBringBackDiscardedData(t *testing.T) {
	l := withTwoServices(t, fsm.DefaultSpec())
	l.snapshotTo("n3")
	l.lose("files", "n1")
	l.Must(t, fsm.VolumeAcceptEmpty{Project: "db"})
	for _, r := range slices.Collect(l.State().PendingRepairs("n1")) {
		l.Must(t, fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt, Instance: fsm.Instance{Node: "n1", Endpoint: "http://n1:80", Container: "c1"}})
	}
	if plan := l.State().PlanFailover(l.project(), "n1", "", 0); len(plan.Volumes) != 2 || plan.Refused == nil {
		t.Errorf("the plan is %+v", plan)
	}
}

func TestStaleVolumeIsRestoredFromItsSnapshot(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.moveToN2()
	l.refuse(errs.NotFound, fsm.StaleVolumeSnapshot{Project: "db", Name: "data", Node: "n1", Generation: 1})
	l.Must(t, fsm.StaleVolumeSnapshot{Project: "db", Name: "data", Node: "n1"})
	l.replicate("n3")
	stale, q := l.project().LastSnapshot, fsm.SnapshotQuery{Project: "db", Volumes: []string{"data"}}
	if c := l.State().ChooseSnapshot(q); c.Snapshot.Number == stale {
		t.Fatal("a recovery would use the stale data")
	}
	l.replaceData(restoreOf(stale))
	if c := l.State().ChooseSnapshot(q); c.Snapshot.Number != stale || l.project().Restore.Node != "n2" {
		t.Errorf("after the restore %+v, a recovery would use snapshot %d", l.project().Restore, c.Snapshot.Number)
	}
}

func TestFailoverAfterARecoveryOnAnotherNode(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.SetSnapshotsTo(t, "s3://bucket")
	b, catalog := l.exportAndDelete(), catalogOf(1000, 2000, 3000)
	catalog.Snapshots[1].Node, catalog.Snapshots[2].Node = "removed", "removed" // the volume was on n1 before
	b.Project.Volumes, b.Snapshots = []fsm.VolumeRecord{{Name: "data", Node: "removed"}}, &catalog
	l.Must(t, b)
	if r := l.startRecovery("data"); r.Node != "n1" || r.Snapshot != 3 {
		t.Fatalf("the recovery is %+v", r)
	}
	l.finishRecovery()
	l.wantChoice(3)
	if v := l.State().VolumeSnapshot("db", 4); v == nil || v.Trigger != fsm.SnapshotPostRestore || v.Node != "n1" {
		t.Fatalf("the snapshot after the recovery is %+v", v)
	}
	l.replicate("n3")
	l.wantChoice(4)
}

// The snapshot that a volume was restored from protects it only if another node has a copy.
func TestFailoverAfterARestoreOfAnotherNodesSnapshot(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.moveToN2()
	l.Must(t, fsm.StaleVolumeSnapshot{Project: "db", Name: "data", Node: "n1"})
	l.replicate("n2")
	stale := l.State().VolumeSnapshot("db", l.project().LastSnapshot)
	l.replaceData(restoreOf(stale.Number))
	l.finish(0, "the disk is full")
	if plan := l.State().PlanFailover(l.project(), "n2", "", 0); plan.Refused != nil || plan.Snapshot.Number != stale.Number {
		t.Fatalf("the plan is %+v", plan)
	}
	l.Must(t, fsm.SnapshotCopy{Ref: stale.Ref(), Node: "n1", Lost: true})
	if v := l.State().LatestReplicatedSnapshot("db", "data", "n2"); v != nil {
		t.Errorf("%+v would not survive the loss of n2", v)
	}
}

// startEmpty replaces the project's volume with an empty one.
func (l snapshotLog) startEmpty() {
	l.t.Helper()
	l.lose("data", "n1")
	l.Must(l.t, fsm.VolumeAcceptEmpty{Project: "db"})
	l.DeployImage(l.t, "db", "n1", l.State().ActiveOf(l.project()).Spec)
}

func TestAcceptEmptyStartsANewLineage(t *testing.T) {
	const day = 24 * 3_600_000
	l := newLineageLog(t, fsm.SnapshotPolicy{Every: 60_000, KeepHourly: 1, KeepDaily: 1, KeepWeekly: 1})
	schedule := fsm.SnapshotOrder{Project: "db", Node: "n1"}
	l.Must(t, schedule)
	l.replicate("n3")
	l.startEmpty()
	if plan := l.wantChoice(0, 1); !strings.Contains(plan.Refused.Hint, "--snapshot 1") {
		t.Errorf("the failover is refused with %+v", plan.Refused)
	}
	l.Must(t, schedule)
	l.replicate("n3")
	l.wantChoice(2)

	// Snapshots of the empty volume do not displace the old data, so the operator can still return to it.
	for range 7 {
		l.Must(t, schedule)
		l.finish(l.State().LogTime+4*day, "")
	}
	if old := l.State().VolumeSnapshot("db", 1); old == nil || l.State().StillShrunk(old, "data") {
		t.Fatalf("the snapshot of the old data is gone, or raises an alert: %+v", old)
	}
	l.replaceData(restoreOf(1))
	if v := l.State().LatestSnapshot("db", "data", "n1"); v.Number != 1 {
		t.Errorf("after the old data was restored, a failover would use snapshot %d", v.Number)
	}
}

func TestGivingUpAVolumeKeepsASnapshotFromAnotherNode(t *testing.T) {
	for _, giveUp := range []fsm.Body{fsm.VolumeAcceptEmpty{Project: "db"}, fsm.VolumeDelete{Project: "db", Name: "data"}} {
		l := newLineageLog(t, fsm.SnapshotPolicy{})
		catalog := catalogOf(1000)
		catalog.Snapshots[0].Node = "gone"
		l.lose("data", "n1")
		l.Must(t, catalog, fsm.ProjectStop{Project: "db"}, giveUp)
		if v := l.State().VolumeSnapshot("db", 1); len(v.Shrunk) != 1 {
			t.Errorf("after %s, retention does not hold the only copy of the old data: %+v", giveUp.Kind(), v)
		}
	}
}

func TestAcceptEmptyWaitsForAFailover(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.snapshotTo("n3")
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"}, manualFailover())
	l.refuse(errs.Conflict, fsm.VolumeAcceptEmpty{Project: "db"})
	l.Must(t, fsm.NodeStatus{ID: "n3", State: fsm.NodeLost}, fsm.VolumeAcceptEmpty{Project: "db"})
}

func TestImportDoesNotExtendTheLineageOfExistingData(t *testing.T) {
	l := newLineageLog(t, fsm.SnapshotPolicy{})
	l.SetSnapshotsTo(t, "s3://bucket")
	catalog := catalogOf(1000, 2000, 3000, 4000, 5000)
	catalog.Snapshots[0].Discarded = []string{"data"}
	first := catalog
	first.Snapshots, first.Last = catalog.Snapshots[:2], 2
	l.lose("data", "n1")
	l.Must(t, first)
	l.startRecovery("data")
	l.finishRecovery()
	l.wantChoice(2)
	l.startEmpty()
	l.Must(t, first)
	l.wantChoice(0, 2, 1)

	l.snapshotTo("n3")
	l.Must(t, catalog) // its third snapshot gets the number 6, and the later ones follow it
	l.wantChoice(3, 8, 7, 6)
}

func TestABackupThatIsDatedAheadYieldsOnlyToLaterSnapshots(t *testing.T) {
	for last, wantRecoveries := range map[uint64]int{1: 1, 2: 0} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		b, snapshots := l.exportAndDelete(), catalogOf(1000, 2000)
		b.Project.LastSnapshot, snapshots.BackupAt, b.Snapshots = last, fsm.Now()+3_600_000, &snapshots
		b.Data = []fsm.KeptVolumes{{Digest: "sha256:" + strings.Repeat("b", 64), Size: 1, Names: []string{"data"}, From: "n1", Holder: "n2"}}
		l.Must(t, b)
		if p := l.project(); len(p.Recoveries) != wantRecoveries || len(p.Kept) != 1-wantRecoveries {
			t.Errorf("the backup knows %d snapshots: the recoveries are %+v, and its data is %+v", last, p.Recoveries, p.Kept)
		}
	}
}

func TestALeaseThatIsDatedAheadEndsWithTheUptime(t *testing.T) {
	l := newFailoverLog(t, false, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ClusterUptime{Uptime: 5 * fsm.UptimeStep})
	renewal := fsm.NewCommand(fsm.LeaseRenew{Node: "n1", Projects: l.State().WantedLeases("n1"), Seen: l.State().Lease("n1").ModifyIndex}, "test")
	renewal.Time += 365 * 24 * 3_600_000
	if r := l.Append(renewal)[0]; r.Err != nil {
		t.Fatal(r.Err)
	}
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.ClusterUptime{Uptime: 6 * fsm.UptimeStep}) // may follow the renewal at once
	l.refuse(errs.Conflict, manualFailover())
	l.Must(t, fsm.ClusterUptime{Uptime: 7 * fsm.UptimeStep}, manualFailover())
}
