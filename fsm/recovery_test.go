package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

// restoreWithUnusedVolume restores the project "db" at level 9 from a backup made at time 1500. The backup has the volume
// "data" from n1, and the unused volume "cache" from cacheNode. S3 has snapshots of "data" from the given times.
func restoreWithUnusedVolume(t *testing.T, cacheNode string, snapshotTimes ...fsm.Time) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	b, snapshots := l.exportAndDelete(), catalogOf(snapshotTimes...)
	snapshots.BackupAt, b.Snapshots = 1500, &snapshots
	b.Project.Volumes = append(b.Project.Volumes, fsm.VolumeRecord{Name: "cache", Node: cacheNode})
	b.Data = []fsm.KeptVolumes{backupData("a", "n1", "data"), backupData("b", cacheNode, "cache")}
	if cacheNode == "n1" {
		b.Data = []fsm.KeptVolumes{backupData("a", "n1", "cache", "data")}
	}
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, b)
	return l
}

func backupData(label, from string, names ...string) fsm.KeptVolumes {
	return fsm.KeptVolumes{Digest: "sha256:" + strings.Repeat(label, 64), Size: 1, Names: names, From: from, Holder: "n2"}
}

// startRecovery starts the recovery of a volume, which must be pending.
func (l snapshotLog) startRecovery(name string) *fsm.Restore {
	l.t.Helper()
	pending := l.State().PendingRecoveries(l.project())
	i := slices.IndexFunc(pending, func(r fsm.VolumeRecord) bool { return r.Name == name })
	if i < 0 {
		l.t.Fatalf("%s is not among the pending recoveries %+v", name, pending)
	}
	l.Must(l.t, fsm.RecoveryStart{ID: fsm.NewID(), Project: "db", Volume: name, Node: pending[i].Node})
	return l.project().Restore
}

func (l snapshotLog) finishRecovery() {
	l.t.Helper()
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
}

// lose reports that a node no longer has a volume.
func (l snapshotLog) lose(name, node string) {
	l.t.Helper()
	l.Must(l.t, fsm.VolumesReport{Project: "db", Node: node, Volumes: []fsm.FoundVolume{{Name: name, Generation: l.project().VolumeGeneration(name, node)}}})
}

func TestRecoveryGivesEachVolumeItsNewestData(t *testing.T) {
	for _, cacheNode := range []string{"n1", "n3", "removed"} {
		for _, snapshotAt := range []fsm.Time{1000, 2000} {
			l := restoreWithUnusedVolume(t, cacheNode, snapshotAt)
			if first := l.State().PendingRecoveries(l.project())[0]; first.Name != "data" {
				t.Errorf("the unused volume %s is restored first", first.Name)
			}
			if r := l.startRecovery("data"); r.Backup != (snapshotAt < 1500) || r.Backup == (r.Snapshot == 1) || len(r.Volumes) != 1 {
				t.Errorf("cache on %s, snapshot at %d: the restore is %+v", cacheNode, snapshotAt, r)
			}
			l.finishRecovery()
			if r := l.startRecovery("cache"); !r.Backup {
				t.Errorf("the restore of the unused volume is %+v", r)
			}
			l.finishRecovery()
			if p := l.project(); p.Kept != nil || p.Recoveries != nil || len(p.Volumes) != 2 || p.Volumes[0].Missing+p.Volumes[1].Missing != "" || p.Stopped() {
				t.Errorf("cache on %s, snapshot at %d: the project is %+v", cacheNode, snapshotAt, p)
			}
		}
	}
}

func TestFailedRecoveryOfAnUnusedVolumeBlocksNothing(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n3")
	l.startRecovery("cache")
	l.report("the disk is full", fsm.RestoreFailed)
	l.startRecovery("data")
	l.finishRecovery()
	s, p := l.State(), l.project()
	if cache := p.Volumes[0]; s.Recovering(p, cache) || !strings.Contains(s.RecoveryProblem(p, cache), "from a backup failed: the disk is full") {
		t.Errorf("the unused volume is %+v", cache)
	}
	l.Must(t, fsm.SnapshotCreate{Project: "db"})
	l.Must(t, restoreOf(l.finish(0, "").Number), fsm.RestoreCancel{Project: "db"})

	l.startRecovery("cache")
	l.Must(t, fsm.DeploymentCreate{ID: fsm.NewID(), Project: "db", Spec: fsm.DefaultSpec(), Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "nginx", Pull: fsm.PullMissing}}})
	l.report("the disk is full", fsm.RestoreFailed)
	if l.Must(t, fsm.VolumeAcceptEmpty{Project: "db", Name: "cache"}); l.project().Kept != nil {
		t.Errorf("the backup data is still queued: %+v", l.project().Kept)
	}
}

func TestUploadedBackupReplacesAFailingSnapshot(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n1", 2000)
	l.startRecovery("data")
	upload := fsm.VolumeRestore{Project: "db", Data: backupData("c", "n1", "data")}
	l.refuse(errs.Conflict, upload)
	l.report("damaged", fsm.RestoreFailed)
	l.Must(t, upload)
	if p := l.project(); !p.Restoring(p.Volumes[0]) || !l.State().Recovering(p, p.Volumes[1]) {
		t.Errorf("the project is %+v", p)
	}
	if r := l.startRecovery("data"); r.Root != upload.Data.Digest {
		t.Errorf("the restore is %+v", r)
	}
}

func TestRecoveryDoesNotOverwriteAVolumeThatHasReturned(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	report := func(id string) fsm.Body {
		return fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: id}}}
	}
	// The data is queued before the upgrade to level 9.
	l.Must(t, report("v1"), report(""), fsm.VolumeRestore{Project: "db", Data: backupData("a", "n1", "data")}, fsm.ClusterLevel{Level: fsm.Level9})
	l.startRecovery("data")
	l.Must(t, report("v1"))
	l.report("", fsm.RestoreCanceled)
	if p := l.project(); p.Kept != nil || p.Volumes[0].RestoreError != "" {
		t.Errorf("the project is %+v", p)
	}
}

func TestRestoreSetsAsideDataThatCannotBeSnapshotted(t *testing.T) {
	for to, node := range map[string]string{"": "n1", "n2": "n2"} {
		l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
		l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.SnapshotCreate{Project: "db"})
		start := restoreOf(l.finish(0, "").Number)
		start.To = to
		l.Must(t, start)
		l.report("", fsm.RestoreStopping)
		l.report("", fsm.RestoreSnapshotting, "data")
		l.finish(0, "input/output error")
		l.report("", fsm.RestoreWriting)
		l.report("", fsm.RestoreComplete)
		p := l.project()
		if r := p.Restore; r.Previous != 0 || r.SetAside != "input/output error" {
			t.Errorf("the restore is %+v", r)
		}
		if len(p.StaleVolumes) != 1 || p.StaleVolumes[0].Node != "n1" || p.StaleVolumes[0].Generation == p.VolumeGeneration("data", "n1") {
			t.Errorf("the stale volumes are %+v", p.StaleVolumes)
		}
		if v := p.Volumes; len(v) != 1 || v[0].Node != node || v[0].Missing != "" || v[0].Path != "/data" {
			t.Errorf("the volumes are %+v", v)
		}
	}
}

func TestRecoveryOfAnUnusedVolumeBlocksNoSnapshot(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n1")
	l.startRecovery("data")
	l.refuse(errs.Conflict, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	l.finishRecovery()
	l.finish(0, "")
	l.startRecovery("cache")
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "cache")
	for range 4 { // retention must keep the failed snapshot that the restore is waiting for
		l.finish(0, "the disk is full")
		l.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	}
	l.report("", fsm.RestoreWriting)
}

func TestRecoveryOnAnotherNodeSetsAsideUnrecordedData(t *testing.T) {
	l := restoreWithUnusedVolume(t, "removed")
	l.startRecovery("cache")
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "cache")
	l.finish(0, "input/output error")
	l.report("", fsm.RestoreWriting)
	l.report("", fsm.RestoreComplete)
	if p := l.project(); len(p.Volumes) != 2 || p.Volumes[0].Missing != "" || len(p.StaleVolumes) != 1 {
		t.Errorf("the volumes are %+v, and the stale ones %+v", p.Volumes, p.StaleVolumes)
	}
}

func TestARecoveryStartsAgainIfItsNodeIsLost(t *testing.T) {
	for _, phases := range [][]fsm.RestorePhase{nil, {fsm.RestoreStopping, fsm.RestoreWriting}} {
		l := restoreWithUnusedVolume(t, "n3")
		first := l.startRecovery("data").Node
		for _, phase := range phases {
			l.report("", phase)
		}
		l.Must(t, fsm.NodeStatus{ID: first, State: fsm.NodeLost})
		if p := l.project(); p.Restore.Active() || !strings.Contains(p.Volumes[1].RestoreError, "unreachable") {
			t.Fatalf("the restore is %+v, and the volumes are %+v", p.Restore, p.Volumes)
		}
		l.Must(t, fsm.NodeStatus{ID: first, State: fsm.NodeReady})
		l.startRecovery("data")
		l.finishRecovery()
	}
}

// The node that recovers the unused volume never reports again, as if it were down.
func TestRecoveryOfAnUnusedVolumeYieldsToOtherOperations(t *testing.T) {
	operations := map[string]func(snapshotLog){
		"failover": func(l snapshotLog) {
			l.Must(l.t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, manualFailover())
			l.Must(l.t, fsm.FailoverReport{Project: "db", ID: l.project().Failover.ID})
		},
		"move":    func(l snapshotLog) { l.moveToN2() },
		"restore": func(l snapshotLog) { l.replaceData(restoreOf(1)) },
		"recovery": func(l snapshotLog) {
			l.lose("data", "n1")
			l.Must(l.t, fsm.VolumeRestore{Project: "db", Data: backupData("c", "n1", "data")})
			l.startRecovery("data")
			l.finishRecovery()
		},
	}
	for name, operate := range operations {
		for _, phases := range [][]fsm.RestorePhase{nil, {fsm.RestoreStopping, fsm.RestoreWriting}} {
			t.Run(fmt.Sprint(name, phases), func(t *testing.T) {
				l := restoreWithUnusedVolume(t, "n3")
				l.startRecovery("data")
				l.finishRecovery()
				l.replicate("n2")
				r := l.startRecovery("cache")
				for _, phase := range phases {
					l.report("", phase)
				}
				operate(l)
				p := l.project()
				if cache, data := p.Volumes[0], p.Volumes[1]; cache.Missing == "" || data.Missing != "" || (data.Node == "n2") != (name == "failover" || name == "move") {
					t.Fatalf("the volumes are %+v", p.Volumes)
				}
				l.refuse(errs.StaleReport, fsm.RestoreReport{Project: "db", ID: r.ID, Phase: fsm.RestoreWriting})
				l.startRecovery("cache")
				l.finishRecovery()
			})
		}
	}
}

func TestRecoveryOfAnUnusedVolumeLocksOnlyThatVolume(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n3")
	l.startRecovery("data")
	l.report("damaged", fsm.RestoreFailed)
	l.startRecovery("cache")
	l.refuse(errs.Conflict, fsm.RecoveryStart{ID: fsm.NewID(), Project: "db", Volume: "cache", Node: "n3"})
	l.refuse(errs.Conflict, fsm.VolumeAcceptEmpty{Project: "db", Name: "cache"})
	l.Must(t, fsm.VolumeAcceptEmpty{Project: "db", Name: "data"})
	l.report("", fsm.RestoreStopping)
	l.report("", fsm.RestoreSnapshotting, "cache")
	if l.finish(0, ""); l.State().LatestSnapshot("db", "cache", "n3") != nil {
		t.Error("the data that was found in place of the missing volume is in its lineage")
	}
}

func TestARestoreReplacesTheRetryOfARecovery(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "uploads", Path: "/uploads"}}
	l.DeployImage(t, "db", "n1", spec)
	b, snapshots := l.exportAndDelete(), catalogOf(1000, 2000)
	for i := range snapshots.Snapshots {
		snapshots.Snapshots[i].Volumes = []string{"data", "uploads"}
	}
	b.Snapshots = &snapshots
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, b)
	older := restoreOf(1)
	older.Volume = "data"

	l.startRecovery("data")
	l.refuse(errs.Conflict, older)
	l.report("damaged", fsm.RestoreFailed)
	l.startRecovery("data")
	l.Must(t, older)
	l.finishRecovery()
	if r := l.project().Restore; r.Started || r.Error != "" {
		t.Errorf("the service was started without its other volume: %+v", r)
	}
	if r := l.startRecovery("uploads"); r.Snapshot != 2 || len(r.Volumes) != 1 {
		t.Errorf("the recovery of the intact volume is %+v", r)
	}
}

func TestABackupReplacesTheRetryOfARecovery(t *testing.T) {
	l := restoreWithUnusedVolume(t, "n1", 2000)
	upload := fsm.VolumeRestore{Project: "db", Data: backupData("c", "n1", "data")}
	l.startRecovery("data")
	l.refuse(errs.Conflict, upload)
	l.report("failed to roll the database forward", fsm.RestoreFailed)
	l.startRecovery("data")
	l.Must(t, upload)
	if r := l.startRecovery("data"); !r.Backup || r.Root != upload.Data.Digest {
		t.Errorf("the restore is %+v", r)
	}
}

func TestTheUpgradeAbandonsAPlacementThatWouldRestoreData(t *testing.T) {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, false)
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost, Reason: "gone"}, fsm.NodeRemove{ID: "n1"}, fsm.VolumeRestore{Project: "db", Data: backupData("a", "n1", "data")},
		fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: "db", Deployment: l.project().Active, Reason: "a replica is missing"})
	pending := func() int { return len(slices.Collect(l.State().PendingRepairs("n2"))) }
	before := pending()
	if l.Must(t, fsm.ClusterLevel{Level: fsm.Level9}); before != 1 || pending() != 0 {
		t.Errorf("%d repairs were pending before the upgrade, and %d are after it", before, pending())
	}
}
