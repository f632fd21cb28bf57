package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// newTrashLog returns a cluster in which snapshot 1 of the volumes "data" and "files" on n1 is also on n2, and snapshot 2 is not.
func newTrashLog(t *testing.T) snapshotLog {
	l := newSnapshotLog(t, fsm.SnapshotPolicy{}, true)
	l.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	db := fsmtest.Service("postgres", "c")
	db.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
	l.DeployServices(t, "db", "n1", fsm.DefaultSpec(), db)
	l.Must(t, fsm.SnapshotKey{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("old")}}, fsm.SnapshotCreate{Project: "db"})
	l.Must(t, fsm.SnapshotCopy{Ref: l.finish(0, ""), Node: "n2"}, fsm.SnapshotCreate{Project: "db"})
	l.finish(0, "")
	return l
}

func (l snapshotLog) removeLost(node string) {
	l.t.Helper()
	l.Must(l.t, fsm.NodeStatus{ID: node, State: fsm.NodeLost}, fsm.NodeRemove{ID: node})
}

// wantTrash compares the entries, written as name:snapshot[copies], and returns the command that restores them.
func (l snapshotLog) wantTrash(want ...string) fsm.TrashRestore {
	l.t.Helper()
	restore, got := fsm.TrashRestore{Project: "db"}, []string{}
	for _, e := range l.State().Trash() {
		text := e.Name
		if e.Snapshot != nil {
			text += fmt.Sprintf(":%d%v", e.Snapshot.Number, e.Snapshot.Copies)
		}
		restore.IDs, got = append(restore.IDs, e.ID), append(got, text)
	}
	if !slices.Equal(got, want) {
		l.t.Fatalf("the trash has %v, want %v", got, want)
	}
	return restore
}

func TestADeletedProjectSurvivesTheLossOfItsNode(t *testing.T) {
	for removal, name := range []string{"before the deletion", "in the trash", "after the restore"} {
		t.Run(name, func(t *testing.T) {
			l := newTrashLog(t)
			steps := []func(){
				func() { l.Must(t, fsm.ProjectDelete{Name: "db"}) },
				func() {
					trash := l.State().Trash()
					l.Must(t, fsm.TrashRestore{Project: "db", IDs: []string{trash[0].ID, trash[1].ID}})
				},
			}
			for _, step := range slices.Insert(steps, removal, func() { l.removeLost("n1") }) {
				step()
			}
			if missing, err := l.State().SelectMissing("db", "", ""); len(missing) != 2 {
				t.Fatalf("no service may start on empty volumes, but the missing ones are %v: %v", missing, err)
			}
			l.Must(t, restoreOf(1))
			l.report("", fsm.RestoreStopping)
			l.report("", fsm.RestoreWriting)
			l.report("", fsm.RestoreComplete)
			if p := l.project(); len(p.Volumes) != 2 || slices.ContainsFunc(p.Volumes, func(r fsm.VolumeRecord) bool { return r.Node != "n2" || r.Missing != "" }) {
				t.Errorf("the volumes are %+v", p.Volumes)
			}
		})
	}
}

func TestAProjectCanBeDeletedAgainBeforeItsSnapshotIsRestored(t *testing.T) {
	for _, removed := range []bool{true, false} {
		l := newTrashLog(t)
		l.Must(t, fsm.ProjectDelete{Name: "db"})
		copies := "1[n1 n2]"
		if removed {
			l.removeLost("n1")
			copies = "1[n2]"
		}
		for range 2 {
			restore := l.wantTrash("data:"+copies, "files:"+copies)
			restore.Missing = restore.IDs
			l.Must(t, restore)
			if missing, err := l.State().SelectMissing("db", "", ""); len(missing) != 2 {
				t.Fatalf("the missing volumes are %v: %v", missing, err)
			}
			if l.State().SurvivingSnapshot(l.project(), l.project().Volumes[0]) == nil {
				t.Error("the deletion plan does not name the snapshot")
			}
			l.Must(t, fsm.ProjectDelete{Name: "db"})
		}
	}
}

func TestASnapshotFromTheTrashHasOnlyTheRestoredVolumes(t *testing.T) {
	l := newTrashLog(t)
	l.Must(t, fsm.ProjectDelete{Name: "db"})
	ids := l.wantTrash("data:1[n1 n2]", "files:1[n1 n2]").IDs
	l.Must(t, fsm.TrashRestore{Project: "db", IDs: ids[:1]})
	if v := l.State().VolumeSnapshot("db", 1); !slices.Equal(v.Volumes, []string{"data"}) {
		t.Errorf("snapshot 1 has %v", v.Volumes)
	}
	if v := l.State().VolumeSnapshot("db", 3); v == nil || v.Trigger != fsm.SnapshotPostRestore {
		t.Errorf("the writes after snapshot 1 get the snapshot %+v", v)
	}
	if l.State().HasOtherSnapshots(l.State().TrashEntry(ids[1])) {
		t.Error("the plan for the second entry warns that its snapshot is discarded")
	}
	l.Must(t, fsm.TrashRestore{Project: "db", IDs: ids[1:]})
	if v := l.State().LatestSnapshot("db", "files", "n1"); v == nil || v.Number != 1 || v.Discarded != nil {
		t.Errorf("the last snapshot of files is %+v", v)
	}
}

func TestAnEntryEndsWithTheLastCopyOfItsSnapshot(t *testing.T) {
	for name, end := range map[string]func(snapshotLog, []string){
		"purge": func(l snapshotLog, ids []string) {
			l.Must(t, fsm.TrashPurge{Project: "db", ID: ids[0]}, fsm.TrashPurge{Project: "db", ID: ids[1]})
		},
		"removal": func(l snapshotLog, _ []string) {
			for node, want := range map[string]int{"n2": 2, "n3": 0} {
				if lost := l.State().TrashLosses(func(id string) bool { return id != node }); len(lost) != want {
					t.Errorf("the plan for removing %s names %d entries, want %d", node, len(lost), want)
				}
			}
			l.removeLost("n2")
		},
		"expiry": func(l snapshotLog, _ []string) {
			for _, uptime := range []fsm.Millis{fsm.UptimeStep, fsm.Millis(fsm.TrashRetention.Milliseconds()) + fsm.UptimeStep} {
				l.wantTrash("data:1[n2]", "files:1[n2]") // a clock that is ahead expires nothing
				cmd := fsm.NewCommand(fsm.ClusterUptime{Uptime: uptime}, "test")
				cmd.Time += 2 * fsm.Time(fsm.TrashRetention.Milliseconds())
				l.Append(cmd)
			}
		},
	} {
		l := newTrashLog(t)
		l.Must(t, fsm.ProjectDelete{Name: "db"})
		l.removeLost("n1")
		ids := l.wantTrash("data:1[n2]", "files:1[n2]").IDs
		l.refuse(errs.Conflict, fsm.TrashExport{Project: "db", ID: ids[0]})
		if end(l, ids); len(l.State().Trash()) > 0 {
			t.Errorf("%s: the entries remain", name)
		}
	}
}

func TestAPrunedEntryIsRestoredAsAMissingVolume(t *testing.T) {
	l := newTrashLog(t)
	found := fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: "original"}}}
	l.Must(t, found, fsm.ProjectDelete{Name: "db"})
	restore := l.wantTrash("data:1[n1 n2]", "files:1[n1 n2]")
	restore.Missing = restore.IDs[:1]
	l.Must(t, restore)
	if missing, _ := l.State().SelectMissing("db", "", ""); len(missing) != 1 || missing[0].Name != "data" {
		t.Errorf("the missing volumes are %v", missing)
	}
	if v := l.State().VolumeSnapshot("db", 3); !slices.Equal(v.Volumes, []string{"files"}) {
		t.Errorf("the next snapshot has %v", v.Volumes)
	}
	if l.Must(t, found); l.project().Volumes[0].Missing != "" {
		t.Errorf("the disk has returned, but the volume is %+v", l.project().Volumes[0])
	}
}

func TestSnapshotNumbersFromTheTrashAreNotUsedAgain(t *testing.T) {
	l := newTrashLog(t)
	l.Must(t, fsm.ProjectDelete{Name: "db"})
	l.Must(t, fsm.TrashRestore{Project: "db", IDs: l.wantTrash("data:1[n1 n2]", "files:1[n1 n2]").IDs[:1]})
	l.Must(t, fsm.SnapshotCopy{Ref: l.finish(0, ""), Node: "n2"}, fsm.ProjectDelete{Name: "db"})
	restore := l.wantTrash("files:1[n1 n2]", "data:3[n1 n2]")
	restore.Missing = restore.IDs[1:]
	l.Must(t, restore)
	if v := l.State().VolumeSnapshot("db", 3); v.Status != fsm.SnapshotComplete || l.project().LastSnapshot != 4 {
		t.Errorf("snapshot 3 is %+v, and the last one is %d", v, l.project().LastSnapshot)
	}
}

func TestOnlyALostDatabaseKeepsItsWALFromTheTrash(t *testing.T) {
	for _, lost := range []int{0, 1} {
		l := newTrashLog(t)
		l.Must(t, fsm.SnapshotCreate{Project: "db"})
		ref, base := l.State().VolumeSnapshot("db", 3).Ref(), fsm.DatabaseBase{Service: "postgres", Volume: "files", Archive: "a", Timeline: 1, Time: 1}
		l.Must(t, fsm.SnapshotReport{Ref: ref, Root: l.State().VolumeSnapshot("db", 1).Root, Bases: []fsm.DatabaseBase{base}},
			fsm.SnapshotCopy{Ref: ref, Node: "n2"}, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/db"}, fsm.ProjectDelete{Name: "db"})
		restore := l.wantTrash("data:3[n1 n2]", "files:3[n1 n2]")
		restore.Missing = restore.IDs[lost : lost+1]
		l.Must(t, restore)
		if v := l.State().VolumeSnapshot("db", 3); v.HasBase("files") != (lost == 1) || v.S3 == "" {
			t.Errorf("without %s, the snapshot is %+v", l.project().Volumes[lost].Name, v)
		}
	}
}

func TestEntriesOfOneDeletionShareTheirSnapshotsAfterAKeyRotation(t *testing.T) {
	l := newTrashLog(t)
	l.Must(t, fsm.ProjectDelete{Name: "db"})
	l.removeLost("n1")
	ids := l.wantTrash("data:1[n2]", "files:1[n2]").IDs
	l.Must(t, fsm.SecretKey{Key: "k2"})
	for _, e := range l.State().Trash() {
		l.Must(t, fsm.SecretReseal{Object: "trash:" + e.ID, Values: []fsm.Reseal{{Old: *e.SnapshotKey, New: fsm.Sealed{Key: "k2", Box: []byte(e.ID)}}}})
	}
	l.Must(t, fsm.TrashRestore{Project: "db", IDs: ids})
	if v := l.State().VolumeSnapshot("db", 1); len(v.Volumes) != 2 {
		t.Errorf("the snapshot has %v", v.Volumes)
	}
}

func TestARestoreDoesNotDiscardTheOnlyCopyOrReplaceDataWithNothing(t *testing.T) {
	l := newTrashLog(t)
	l.Must(t, fsm.ProjectDelete{Name: "db"}, fsm.ProjectCreate{Name: "db"}, fsm.SnapshotKey{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("new")}})
	restore := l.wantTrash("data:1[n1 n2]", "files:1[n1 n2]")
	if !l.State().HasOtherSnapshots(l.State().Trash()[0]) {
		t.Error("the plan does not warn that the snapshots are discarded")
	}
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	l.refuse(errs.Conflict, restore)
	l.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady}, fsm.TrashRestore{Project: "db", IDs: restore.IDs[1:]})
	if all := l.State().VolumeSnapshots("db"); len(all) > 0 {
		t.Errorf("the project has a snapshot that its key cannot open: %+v", all[0])
	}

	l = newTrashLog(t)
	l.Must(t, fsm.ProjectDelete{Name: "db"})
	restore = l.wantTrash("data:1[n1 n2]", "files:1[n1 n2]")
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	l.DeployImage(t, "db", "n3", spec)
	l.Must(t, fsm.ProjectStop{Project: "db"})
	restore.Missing = restore.IDs
	if err := l.Try(restore); err == nil || errs.From(err).Message != "trash entry "+restore.IDs[0]+" cannot replace the current data, because it has only a snapshot" {
		t.Errorf("got %v", err)
	}
}
