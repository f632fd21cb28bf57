package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// withSnapshot returns a cluster in which "db" has the complete snapshot 1.
func withSnapshot(t *testing.T, compose bool) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, compose)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	return l
}

// runRestore reports every phase of a project's restore, without current data, and returns the result.
func (l snapshotLog) runRestore(project string) *fsm.Restore {
	l.t.Helper()
	for {
		r := l.State().Project(project).Restore
		if !r.Active() {
			return r
		}
		l.Must(l.t, fsm.RestoreReport{Project: project, ID: r.ID, Phase: r.Phase})
	}
}

func importOf(project, volume string) fsm.VolumeImport {
	return fsm.VolumeImport{ID: fsm.NewID(), Project: project, Volume: volume, Node: "n2", Root: "sha256:" + strings.Repeat("b", 64)}
}

func TestRestoreCanBeCanceledUntilTheSwitch(t *testing.T) {
	cancel := fsm.RestoreCancel{Project: "db"}
	for steps := range 4 {
		l := withSnapshot(t, false)
		l.refuse(errs.Conflict, cancel)
		l.Must(t, restoreOf(1))
		for _, next := range []fsm.RestorePhase{fsm.RestoreStopping, fsm.RestoreSnapshotting, fsm.RestoreWriting}[:steps] {
			if next == fsm.RestoreWriting {
				l.finish(0, "")
			}
			l.report("", next, "data")
		}
		before := l.project().Restore
		if !l.State().StageInUse("db", before.ID, "n1") {
			t.Errorf("%s: the stage is not in use", before.Phase)
		}
		if before.Phase == fsm.RestoreWriting {
			l.refuse(errs.Conflict, cancel)
			continue
		}
		l.Must(t, cancel)
		l.refuse(errs.StaleReport, fsm.RestoreReport{Project: "db", ID: before.ID, Phase: before.Phase})
		if r := l.project().Restore; r.Phase != fsm.RestoreCanceled || r.Started != (steps > 0) || r.Error != "" ||
			len(l.State().VolumeSnapshots("db")) != 1 || l.State().StageInUse("db", r.ID, "n1") {
			t.Errorf("%s: the canceled restore is %+v", before.Phase, r)
		}
	}
}

func TestRestoreToAnotherNodeSetsTheOldDataAside(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := withSnapshot(t, compose)
		start := restoreOf(1)
		start.To = "n2"
		l.Must(t, start)
		var workers []string
		for _, next := range []fsm.RestorePhase{fsm.RestoreStopping, fsm.RestoreSnapshotting, fsm.RestoreWriting, fsm.RestoreComplete} {
			r := l.project().Restore
			workers = append(workers, r.Worker())
			for _, w := range l.State().RestoreWorkloads(l.project(), r) {
				if blocked := l.State().CheckRestore(w, "n1") != nil && l.State().CheckRestore(w, "n2") != nil; blocked != (r.Phase != fsm.RestoreVerifying) {
					t.Errorf("%s: blocked is %t", r.Phase, blocked)
				}
			}
			if next == fsm.RestoreWriting {
				l.finish(0, "")
			}
			l.report("", next, "data")
		}
		p := l.project()
		if !slices.Equal(workers, []string{"n2", "n1", "n1", "n2"}) || l.State().VolumeSnapshot("db", 2).Node != "n1" || !p.Restore.Started {
			t.Errorf("the workers were %v, and the restore is %+v", workers, p.Restore)
		}
		if len(p.Volumes) != 1 || p.Volumes[0].Node != "n2" || len(p.StaleVolumes) != 1 || p.StaleVolumes[0].Node != "n1" {
			t.Errorf("the volumes are %+v, and the stale ones %+v", p.Volumes, p.StaleVolumes)
		}
		for _, w := range l.State().RestoreWorkloads(p, p.Restore) {
			if nodes := l.State().VolumeNodes(w); !slices.Equal(nodes, []string{"n2"}) {
				t.Errorf("service %q would start on %v", w.Service, nodes)
			}
		}
	}
}

func TestRestoreToAnotherNodeSurvivesTheRemovalOfEitherNode(t *testing.T) {
	for removed, want := range map[string]string{"n1": "n2", "n2": "n1"} {
		l := withSnapshot(t, false)
		start := restoreOf(1)
		start.To = "n2"
		l.Must(t, start)
		l.report("", fsm.RestoreStopping)
		l.Must(t, fsm.NodeStatus{ID: removed, State: fsm.NodeLost, Reason: "no contact"}, fsm.NodeRemove{ID: removed})
		r := l.runRestore("db")
		if v := l.project().Volumes; !r.Started || (r.Phase == fsm.RestoreComplete) != (want == "n2") || len(v) != 1 || v[0].Node != want || v[0].Missing != "" {
			t.Errorf("without %s, the restore is %+v, and the volumes are %+v", removed, r, v)
		}
	}
}

func TestRestoreToADeadNodeCanBeCanceled(t *testing.T) {
	l := withSnapshot(t, false)
	start := restoreOf(1)
	start.To = "n2"
	l.Must(t, start)
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost, Reason: "no contact"}, fsm.RestoreCancel{Project: "db"})
	l.refuse(errs.StaleReport, fsm.RestoreReport{Project: "db", ID: start.ID, Phase: fsm.RestoreWriting})
	p := l.project()
	if r := p.Restore; r.Phase != fsm.RestoreCanceled || !r.Started || len(p.Volumes) != 1 || p.Volumes[0].Node != "n1" {
		t.Errorf("the restore is %+v, and the volumes are %+v", r, p.Volumes)
	}
	if stale := p.StaleVolumes; len(stale) != 1 || stale[0].Node != "n2" || !stale[0].Deleting {
		t.Errorf("the stale volumes are %+v", stale)
	}
}

func TestARestoreToAnotherNodeFailsWithThatNode(t *testing.T) {
	for name, event := range map[string]fsm.Body{"lost": fsm.NodeStatus{ID: "n2", State: fsm.NodeLost}, "leaving": fsm.NodeRemove{ID: "n2"}} {
		phases := []fsm.RestorePhase{fsm.RestoreStopping, fsm.RestoreWriting}
		for reports := range len(phases) + 1 {
			l := withSnapshot(t, false)
			start := restoreOf(1)
			start.To = "n2"
			l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, start)
			for _, phase := range phases[:reports] {
				l.report("", phase)
			}
			l.Must(t, event)
			r := l.runRestore("db")
			if v := l.project().Volumes; r.Phase != fsm.RestoreFailed || r.Started != (reports > 0) || len(v) != 1 || v[0].Node != "n1" || v[0].Missing != "" {
				t.Errorf("%s after %d reports: the restore is %+v, and the volumes are %+v", name, reports, r, v)
			}
		}
	}
}

func TestARestoreToALostNodeFailsWhenTheOwnerReturns(t *testing.T) {
	l, start := withSnapshot(t, false), restoreOf(1)
	start.To = "n2"
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, start, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway}, fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
	waited := l.project().Restore.Active()
	if l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}); !waited || l.project().Restore.Phase != fsm.RestoreFailed {
		t.Errorf("it waited for the owner: %t; the restore is %+v", waited, l.project().Restore)
	}
}

func TestAStalledRestoreLeavesOtherNodesTheirSnapshots(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	l.Must(t, fsm.TrashAdd{Project: "db", Name: "uploads", Node: "n2", Reason: "found on the node"})
	l.Must(t, fsm.TrashRestore{Project: "db", IDs: []string{l.State().Trash()[0].ID}}, fsm.SnapshotCreate{Project: "db", Volume: "data"})
	l.finish(0, "")
	l.Must(t, restoreOf(1), fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	l.refuse(errs.Conflict, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n2"})
	if s := l.State(); !s.RestoreBlocksNode(l.project(), "n1") || s.RestoreBlocksNode(l.project(), "n2") {
		t.Errorf("the restore %+v blocks the wrong nodes", l.project().Restore)
	}
}

func TestASnapshotStaysWhileAnotherProjectRestoresIt(t *testing.T) {
	l := withSnapshot(t, false)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectCreate{Name: "copy"}, fsm.RestoreStart{ID: fsm.NewID(), Project: "copy", Source: "db", Snapshot: 1, To: "n3"})
	l.refuse(errs.Conflict, fsm.SnapshotDelete{Project: "db", Number: 1})
	l.runRestore("copy")
	l.Must(t, fsm.SnapshotDelete{Project: "db", Number: 1})
}

func TestRestoreIntoANewProject(t *testing.T) {
	l := withSnapshot(t, false)
	start := fsm.RestoreStart{ID: fsm.NewID(), Project: "copy", Source: "db", Snapshot: 1, To: "n3"}
	l.refuse(errs.NotFound, start)
	l.Must(t, fsm.ProjectCreate{Name: "copy"}, start)
	live := l.State().ActiveOf(l.project())
	l.refuse(errs.Conflict, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "copy", Source: live.Source, Spec: live.Spec})
	if r := l.runRestore("copy"); r.Phase != fsm.RestoreComplete || r.Started || l.project().Restore != nil || l.State().ActiveOf(l.project()).Stopped {
		t.Fatalf("the restore is %+v", r)
	}
	if nodes := l.State().VolumeNodes(&fsm.Deployment{Project: "copy", Spec: live.Spec}); !slices.Equal(nodes, []string{"n3"}) {
		t.Errorf("the first deployment would start on %v", nodes)
	}

	// Rights on the source do not extend to a later project with the same name.
	start.ID = fsm.NewID()
	l.Must(t, start, fsm.ProjectDelete{Name: "db"})
	l.DeployImage(t, "db", "n1", live.Spec)
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.Must(t, fsm.SnapshotReport{Ref: l.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("c", 64)})
	if v, err := l.State().RestoreData(l.State().Project("copy")); errs.CodeOf(err) != errs.NotFound {
		t.Errorf("the restore would read %+v: %v", v, err)
	}
}

func TestImport(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	for code, b := range map[errs.Code]fsm.VolumeImport{errs.NotFound: importOf("db", "dtaa"), errs.Invalid: importOf("db", "../x")} {
		if l.refuse(code, b); errs.CodeOf(b.Check(l.State())) != code {
			t.Errorf("Check of %q returns %v", b.Volume, b.Check(l.State()))
		}
	}
	b := importOf("db", "data")
	l.Must(t, b)
	l.refuse(errs.Conflict, importOf("db", "data"))
	if v, err := l.State().RestoreData(l.project()); err != nil || v.Root != b.Root || !slices.Equal(v.Copies, []string{"n2"}) || l.project().Restore.Node != "n1" {
		t.Errorf("the import %+v reads %+v: %v", l.project().Restore, v, err)
	}
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "data")
	l.finish(0, "")
	if r := l.runRestore("db"); r.Previous != 1 || !r.Started {
		t.Errorf("the import is %+v", r)
	}

	// Before the first deployment, volumes are created together on one node.
	first, second := importOf("new", "data"), importOf("new", "uploads")
	first.To = "n3"
	l.Must(t, fsm.ProjectCreate{Name: "new"}, first)
	l.runRestore("new")
	l.Must(t, second)
	l.runRestore("new")
	if got, want := l.State().Project("new").Volumes, []fsm.VolumeRecord{{Name: "data", Node: "n3"}, {Name: "uploads", Node: "n3"}}; !slices.Equal(got, want) {
		t.Errorf("the volumes are %+v", got)
	}
}

// deployPreview deploys a preview of the database on n2.
func (l snapshotLog) deployPreview() {
	db := fsmtest.Service("postgres", "a")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	id := fsm.NewID()
	l.Must(l.t, fsm.DeploymentCreate{ID: id, Project: "db", Source: l.State().ActiveOf(l.project()).Source, Spec: fsm.DefaultSpec(), Nodes: []string{"n2"}, Preview: true},
		fsm.DeploymentStart{ID: id, Builder: "n2", Targets: []string{"n2"}})
	for l.State().Deployment(id).Status == fsm.StatusRunning {
		for _, w := range l.State().Workloads(l.State().Deployment(id)) {
			if reports := fsmtest.ServiceReports(w, []fsm.Service{db}); len(reports) > 0 {
				l.Must(l.t, reports[0])
				break
			}
		}
	}
}

func TestRestoreIntoAPreviewLeavesTheProjectRunning(t *testing.T) {
	l := withSnapshot(t, true)
	start := restoreOf(1)
	start.Preview = 2
	l.refuse(errs.NotFound, start)
	l.deployPreview()
	l.Must(t, start)
	l.report("", fsm.RestoreStopping)
	p := l.project()
	workloads := l.State().RestoreWorkloads(p, p.Restore)
	if len(workloads) != 1 || !workloads[0].Preview || l.State().CheckVolumePlacement(workloads[0], "n3") == nil || !slices.Equal(p.Restore.Targets(), []string{"preview.2.data"}) {
		t.Fatalf("the restore %+v affects %+v", p.Restore, workloads)
	}
	for _, w := range l.State().ActiveWorkloads(p) {
		if err := l.State().CheckVolumePlacement(w, "n1"); w.Stopped || err != nil {
			t.Errorf("live service %q is stopped or blocked: %v", w.Service, err)
		}
	}
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
	placed := false
	for r := range l.State().PendingRepairs("n2") {
		placed = placed || r.Kind == fsm.RepairPlace && r.Deployment == workloads[0].ID
	}
	if !placed || !slices.Equal(l.project().Volumes, p.Volumes) {
		t.Errorf("placed is %t, and the volumes are %+v", placed, l.project().Volumes)
	}

	// If the preview's node goes down in the middle, the live data is still snapshotted, and the restore can be canceled.
	start.ID = fsm.NewID()
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, start)
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.Must(t, fsm.SnapshotCreate{Project: "db"}, fsm.RestoreCancel{Project: "db"})
	if now := l.project(); len(now.StaleVolumes) > 0 || !slices.Equal(now.Volumes, p.Volumes) {
		t.Errorf("the volumes are %+v, and the stale ones %+v", now.Volumes, now.StaleVolumes)
	}
}

func TestUndoingARestoreStartsTheServicesThatItLeftStopped(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := withSnapshot(t, compose)
		l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
		for round := range 3 {
			l.Must(t, restoreOf(1))
			for _, phase := range []fsm.RestorePhase{fsm.RestoreStopping, fsm.RestoreWriting, fsm.RestoreComplete} {
				l.report("", phase)
			}
			r := l.project().Restore
			if !r.Started {
				t.Fatalf("with compose = %t, the restore %+v starts nothing", compose, r)
			}
			if stopped := l.State().StoppedByRestore(l.project()); stopped != nil {
				t.Errorf("%d services count as left stopped while they start", len(stopped))
			}
			if round == 0 {
				l.Must(t, fsm.DeploymentCancel{ID: r.ID})
			} else {
				l.Must(t, fsm.DeploymentFail{ID: r.ID, Phase: fsm.PhaseQueued, Failure: fsm.Failure{Code: errs.Internal, Message: "the container exited"}})
			}
			if len(l.State().StoppedByRestore(l.project())) == 0 {
				t.Errorf("with compose = %t, no service counts as left stopped", compose)
			}
		}
		if compose {
			db := fsmtest.Service("postgres", "a")
			db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
			if l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db, fsmtest.Service("web", "c")); len(l.State().StoppedByRestore(l.project())) != 1 {
				t.Error("after a deployment of another service, the database no longer counts as left stopped")
			}
		}
		if l.Must(t, fsm.ProjectStop{Project: "db"}); len(l.State().StoppedByRestore(l.project())) > 0 {
			t.Errorf("with compose = %t, a service that the user has stopped counts as left stopped", compose)
		}
	}
}

func TestAnotherRestoreRemembersTheServicesThatWereLeftStopped(t *testing.T) {
	for name, end := range map[string]func(snapshotLog){
		"stop": func(l snapshotLog) { l.Must(t, fsm.ProjectStop{Project: "db"}) },
		"undo": func(l snapshotLog) {
			if l.Must(t, restoreOf(1)); !l.runRestore("db").Started {
				t.Error("undoing the restore starts nothing")
			}
		},
	} {
		l := withSnapshot(t, true)
		l.deployPreview()
		l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest}, restoreOf(1))
		l.Must(t, fsm.DeploymentCancel{ID: l.runRestore("db").ID})
		for range 2 {
			start := restoreOf(1)
			start.Preview = 2
			l.Must(t, start)
			if l.runRestore("db"); len(l.State().StoppedByRestore(l.project())) != 1 {
				t.Fatal("after a restore into a preview, the database no longer counts as left stopped")
			}
		}
		if end(l); len(l.State().StoppedByRestore(l.project())) > 0 {
			t.Errorf("after a %s, the database still counts as left stopped", name)
		}
	}
}

func TestARecoveryRemembersTheServicesThatAreStillStarting(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n3")
	l.startRecovery("data")
	l.finishRecovery()
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.Must(t, restoreOf(l.finish(0, "").Number))
	start := l.runRestore("db").ID
	if l.startRecovery("cache"); l.State().StoppedByRestore(l.project()) != nil {
		t.Error("a service counts as left stopped while it starts")
	}
	l.Must(t, fsm.DeploymentCancel{ID: start})
	if stopped := l.State().StoppedByRestore(l.project()); len(stopped) != 1 || l.State().FailedStart(stopped[0]).ID != start {
		t.Errorf("%d services count as left stopped", len(stopped))
	}
}

func TestARestoreOnARemovedNodeLeavesItsServicesStopped(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := restoring(t, compose)
		l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
		if stopped := l.State().StoppedByRestore(l.project()); len(stopped) != 1 {
			t.Errorf("with compose = %t, %d services count as left stopped after %+v", compose, len(stopped), l.project().Restore)
		}
	}
}

func TestARestoreAfterANodeWasRemovedStartsNothingThatAUserHasStopped(t *testing.T) {
	for _, stop := range []bool{false, true} {
		l := restoring(t, false)
		l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"})
		if stop {
			l.Must(t, fsm.ProjectStop{Project: "db"})
		}
		if l.Must(t, importOf("db", "data")); (len(l.project().Restore.Services) == 0) != stop {
			t.Errorf("with stop = %t, the restore is %+v", stop, l.project().Restore)
		}
	}
}

// restoring returns a log at the newest level whose restore has stopped the services.
func restoring(t *testing.T, compose bool) snapshotLog {
	l := withSnapshot(t, compose)
	l.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	l.Must(t, restoreOf(1))
	l.report("", fsm.RestoreStopping)
	return l
}

func TestAProjectIsNotDeletedWhileARestoreReplacesItsData(t *testing.T) {
	l := restoring(t, false)
	l.report("", fsm.RestoreWriting)
	l.refuse(errs.Conflict, fsm.ProjectDelete{Name: "db"})
	l.report("", fsm.RestoreComplete)
	l.Must(t, fsm.ProjectDelete{Name: "db"})
}

func TestARestoreDoesNotStartWhatWasStoppedMeanwhile(t *testing.T) {
	for _, compose := range []bool{false, true} {
		l := restoring(t, compose)
		l.Must(t, fsm.ProjectStop{Project: "db"})
		if r := l.runRestore("db"); r.Phase != fsm.RestoreComplete || r.Started {
			t.Errorf("with compose = %t, the restore is %+v", compose, r)
		}
	}
}

func TestARepeatedRestoreDoesNotAdviseCancellingTheStart(t *testing.T) {
	l := restoring(t, false)
	l.runRestore("db")
	if err := l.Try(restoreOf(1)); errs.CodeOf(err) != errs.Conflict || strings.Contains(errs.From(err).Hint, "kontiki cancel") {
		t.Errorf("got %+v", err)
	}
}

func TestADeploymentDoesNotReplaceTheStartAfterARestore(t *testing.T) {
	l := restoring(t, false)
	r := l.runRestore("db")
	live := l.State().ActiveOf(l.project())
	l.Must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "db", Source: live.Source, Spec: live.Spec})
	if got := l.State().Deployment(r.ID).Status; got != fsm.StatusQueued {
		t.Errorf("the start is %s", got)
	}
}
