package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// The cluster has one node, so this also checks that the default schedule raises no alert about missing copies.
func TestShrinkAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
	snapshot := func(size int64) {
		log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		s := log.State()
		log.Must(t, fsm.SnapshotReport{Ref: s.VolumeSnapshot("db", s.Project("db").LastSnapshot).Ref(), Root: aDigest, Sizes: map[string]int64{"data": size}})
	}
	want := func(hint string) {
		t.Helper()
		got := View{State: log.State(), Now: fsm.Now() + 80*60_000}.snapshotAlerts()
		if hint == "" && len(got) > 0 || hint != "" && (len(got) != 1 || got[0].Kind != "volume_shrunk" || !strings.Contains(got[0].Hint, hint)) {
			t.Errorf("got %+v, want the hint %q", got, hint)
		}
	}
	want("")
	snapshot(100 << 20)
	want("")
	snapshot(10 << 20)
	want("kontiki volume restore db --snapshot 1 --volume data")
	snapshot(0)
	want("--snapshot 1 ")
	if got := (View{State: log.State(), Now: fsm.Now() + shrinkAlertFor + 60_000}).shrinkAlerts(log.State().Project("db")); len(got) > 0 {
		t.Errorf("after 48 hours, got %+v", got)
	}
	snapshot(90 << 20)
	want("")
	snapshot(0)
	want("--snapshot 4 ")
	for _, number := range []uint64{1, 2, 4} {
		log.Must(t, fsm.SnapshotDelete{Project: "db", Number: number})
	}
	want("")
}

func TestRolledBackAlertLastsUntilARestore(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	ref := log.State().VolumeSnapshot("db", 1).Ref()
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: aDigest}, fsm.SnapshotHold{Ref: ref})
	alerts := func() []api.Alert {
		return View{State: log.State(), Now: fsm.Now()}.shrinkAlerts(log.State().Project("db"))
	}
	if got := alerts(); len(got) != 1 || got[0].Kind != "volume_rolled_back" || !strings.Contains(got[0].Hint, "--snapshot 1 --volume data") {
		t.Errorf("got %+v", got)
	}
	id := fsm.NewID()
	log.Must(t, fsm.ProjectStop{Project: "db"}, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1})
	for _, phase := range []fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreStopping, fsm.RestoreWriting} {
		if (View{State: log.State()}).canResolve(&fsm.Alert{Kind: "volume_rolled_back", Project: "db"}, 0) {
			t.Errorf("the alert is resolved in the phase %s", phase)
		}
		log.Must(t, fsm.RestoreReport{Project: "db", ID: id, Phase: phase})
	}
	if got := alerts(); len(got) > 0 {
		t.Errorf("after the restore, got %+v", got)
	}
	log.Must(t, fsm.SnapshotDelete{Project: "db", Number: log.State().Project("db").LastSnapshot})
	if got := alerts(); len(got) > 0 {
		t.Errorf("without the snapshot that followed the restore, got %+v", got)
	}
}

func TestAVolumeThatHasLeftARolledBackNodeIsNotReported(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	web, db := fsmtest.Service("web", "1"), fsmtest.Service("db", "1")
	web.Spec.Container.Volumes, db.Spec.Container.Volumes = []fsm.Volume{{Name: "uploads", Path: "/uploads"}}, []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployServices(t, "shop", "n1", api.Spec{}.WithDefaults(), db, web)
	log.Must(t, fsm.SnapshotOrder{Project: "shop", Node: "n1"})
	ref := log.State().VolumeSnapshot("shop", 1).Ref()
	log.Must(t, fsm.SnapshotReport{Ref: ref, Root: aDigest})
	log.MoveVolume(t, "shop", "data", "n2")
	log.Must(t, fsm.SnapshotHold{Ref: ref})
	if got := (View{State: log.State(), Now: fsm.Now()}).shrinkAlerts(log.State().Project("shop")); len(got) != 1 || got[0].Object != "shop/uploads/1" {
		t.Errorf("got %+v", got)
	}
}

// Version 0.3.0 counted PostgreSQL's WAL in the sizes.
func TestShrinkAlertIgnoresSizesFromLevel8(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
	snapshot := func(size int64) []api.Alert {
		log.Must(t, fsm.SnapshotCreate{Project: "db"})
		s := log.State()
		log.Must(t, fsm.SnapshotReport{Ref: s.VolumeSnapshot("db", s.Project("db").LastSnapshot).Ref(), Root: aDigest, Sizes: map[string]int64{"data": size}})
		return View{State: log.State(), Now: fsm.Now()}.shrinkAlerts(log.State().Project("db"))
	}
	snapshot(1 << 30)
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	if got, old := snapshot(100<<20), log.State().VolumeSnapshot("db", 1); len(got) > 0 || len(old.Shrunk) > 0 || old.Sizes["data"] != 1<<30 {
		t.Errorf("got %+v for the snapshot %+v", got, old)
	}
	if got := snapshot(10 << 20); len(got) != 1 || !strings.Contains(got[0].Hint, "--snapshot 2 ") {
		t.Errorf("after a loss, got %+v", got)
	}
}

func TestADatabaseThatInitializesItselfAgainIsALoss(t *testing.T) {
	type content struct{ size, hoursAgo int64 } // without a database if hoursAgo is 0
	for name, c := range map[string]struct {
		snapshots []content
		want      string
	}{
		"unchanged":            {[]content{{30, 5}, {30, 5}}, ""},
		"first database":       {[]content{{30, 0}, {30, -1}}, ""},
		"old version removed":  {[]content{{30, 5}, {30, 2}}, ""},
		"replaced":             {[]content{{30, 5}, {30, 5}, {29, -1}, {40, -1}}, "has a new database that replaced the earlier one after snapshot 2,"},
		"emptied and replaced": {[]content{{30, 5}, {0, 0}, {29, -1}}, "after snapshot 1,"},
	} {
		log, now := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}), fsm.Now()
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
		for i, x := range c.snapshots {
			log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
			r := fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", uint64(i+1)).Ref(), Root: aDigest, Sizes: map[string]int64{"data": x.size << 20}}
			if x.hoursAgo != 0 {
				r.Initialized = map[string]int64{"data": int64(now) - x.hoursAgo*3_600_000}
			}
			log.Must(t, r)
		}
		s := log.State()
		got := View{State: s, Now: now}.shrinkAlerts(s.Project("db"))
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Message, c.want)) {
			t.Errorf("%s: got %+v", name, got)
		}
		if warned := s.ChooseSnapshot(fsm.SnapshotQuery{Project: "db", Volumes: []string{"data"}}).BeforeShrink != 0; warned != (c.want != "") {
			t.Errorf("%s: a recovery warns: %t", name, warned)
		}
	}
}

func TestBackupsReportALossIfSnapshotsDoNot(t *testing.T) {
	for _, level := range []fsm.Level{fsm.Level8, fsm.Level9} { // the first has no snapshots by default
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: level})
		log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
		if level < fsm.Level9 {
			log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		}
		settings := log.State().Settings()
		settings.BackupTo, settings.BackupRecipients = "/backups", []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}
		log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
		for _, size := range []int64{1 << 20, 0} {
			id := fsm.NewID()
			log.Must(t, fsm.BackupOrder{ID: id, At: fsm.Now(), Node: "n1", Attempt: 1}, fsm.BackupReport{ID: id, Attempt: 1, At: fsm.Now(), Size: 10, Digest: aDigest,
				Content: &fsm.BackupContent{Volumes: []fsm.BackupVolume{{Project: "db", Name: "data", Size: size}}}})
		}
		got := View{State: log.State(), Now: fsm.Now()}.backupAlerts()
		if (len(got) == 1 && got[0].Kind == "volume_shrunk") != (level == fsm.Level8) {
			t.Errorf("level %d: got %+v", level, got)
		}
		if len(got) > 0 && strings.Contains(got[0].Message+got[0].Hint, settings.BackupTo) {
			t.Errorf("the project's users can read the cluster's backup destination in %+v", got[0])
		}
		other := log.Until(log.State().Index)
		other.Must(t, fsm.SnapshotCreate{Project: "db"})
		other.Must(t, fsm.SnapshotReport{Ref: other.State().VolumeSnapshot("db", 1).Ref(), Root: aDigest}, fsm.ProjectStop{Project: "db"})
		id := fsm.NewID()
		other.Must(t, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1})
		for _, phase := range []fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreStopping, fsm.RestoreWriting} {
			other.Must(t, fsm.RestoreReport{Project: "db", ID: id, Phase: phase})
		}
		if got := (View{State: other.State(), Now: fsm.Now()}).backupAlerts(); len(got) > 0 {
			t.Errorf("level %d: after a restore, got %+v", level, got)
		}
		log.Must(t, fsm.ClusterUptime{Uptime: 2 * fsm.Millis(shrinkAlertFor)})
		if got := (View{State: log.State(), Now: fsm.Now()}).backupAlerts(); len(got) > 0 {
			t.Errorf("level %d: after 48 hours, got %+v", level, got)
		}
	}
}

func TestDataThatTheStateDidNotListRaisesAlerts(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
	move := fsm.NewID()
	want := func(hint string) {
		t.Helper()
		got := api.DataAlerts(View{State: log.State(), Now: log.State().LogTime}.Alerts(), "db")
		if hint == "" && len(got) > 0 || hint != "" && (len(got) != 1 || !strings.Contains(got[0].Hint, hint)) {
			t.Errorf("got %+v, want the hint %q", got, hint)
		}
	}
	log.Must(t, fsm.VolumeStray{Project: "db", Name: "data", Node: "n1", Generation: 1})
	want("")
	log.Must(t, fsm.VolumeStray{Project: "db", Name: "data", Node: "n1", Generation: 2, Untracked: true, Creator: move},
		fsm.VolumeStray{Project: "db", Name: "wal", Node: "n1", Generation: 2, Untracked: true, Creator: move})
	want("kontiki volume restore db --stale --node n1 --generation 2")
	log.Must(t, fsm.StaleVolumeDelete{Project: "db", Name: "data", Node: "n1", Generation: 2}, fsm.StaleVolumeDelete{Project: "db", Name: "wal", Node: "n1", Generation: 2},
		fsm.TrashAdd{Project: "db", Name: "unused", Node: "n1", Reason: fsm.TrashedLeftover})
	want("")
	log.Must(t, fsm.TrashAdd{Project: "db", Name: "data", Node: "n1", Generation: 3, Reason: fsm.TrashedLeftover})
	want("") // only those with rights on the cluster can read the entry
	if got := (View{State: log.State()}).savedDataAlerts(); len(got) != 1 || !strings.Contains(got[0].Hint, "current data of volume data") {
		t.Errorf("got %+v", got)
	}
}

func TestTheLastBackupOfAVolumeThatIsGivenUpIsKept(t *testing.T) {
	for _, giveUp := range []fsm.Body{fsm.VolumeAcceptEmpty{Project: "db"}, fsm.VolumeDelete{Project: "db", Name: "data"}} {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
		log.DeployImage(t, "db", "n1", api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults())
		log.DeployImage(t, "db", "n1", fsm.DefaultSpec())
		settings, id := log.State().Settings(), fsm.NewID()
		settings.BackupTo, settings.BackupRecipients = "/backups", []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings}, fsm.BackupOrder{ID: id, At: fsm.Now(), Node: "n1", Attempt: 1},
			fsm.BackupReport{ID: id, Attempt: 1, At: fsm.Now(), Size: 10, Digest: aDigest, Content: &fsm.BackupContent{Volumes: []fsm.BackupVolume{{Project: "db", Name: "data", Size: 9}}}},
			fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data"}}}, giveUp)
		if !log.State().BackupHeld(log.State().Backup(id)) {
			t.Errorf("after %T, the only copy can expire", giveUp)
		}
		if got := (View{State: log.State(), Now: fsm.Now()}).backupShrinkAlerts(); len(got) > 0 {
			t.Errorf("after %T, got %+v", giveUp, got)
		}
	}
}

func TestADatabaseKeepsItsSnapshotsAfterASwitchover(t *testing.T) {
	r := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{Every: 3_600_000})
	snapshot := func(node string, size int64) {
		r.AddSnapshot(node, fsm.SnapshotReport{Sizes: map[string]int64{"data": size}})
	}
	want := func(hint string) {
		t.Helper()
		got := View{State: r.State(), Now: fsm.Now()}.snapshotAlerts()
		if hint == "" && len(got) > 0 || hint != "" && (len(got) != 1 || !strings.Contains(got[0].Hint, hint)) {
			t.Errorf("got %+v, want the hint %q", got, hint)
		}
	}
	snapshot("n1", 100<<20)
	snapshot("n1", 100<<20)
	r.Fence()
	r.Promote("n2")
	if c := r.State().ChooseSnapshot(fsm.SnapshotQuery{Project: "shop", Volumes: []string{"data"}, Node: "n2", Number: 1}); c.Snapshot == nil {
		t.Errorf("the earlier snapshot cannot be chosen: %+v", c)
	}
	if v := (View{State: r.State()}).inheritedSnapshot(r.State().Project("shop"), "n2"); v == nil || v.Number != 2 {
		t.Errorf("the new primary is protected by %+v", v)
	}
	want("")
	snapshot("n2", 10<<20)
	want("--snapshot 2 --volume data")
	snapshot("n2", 100<<20)
	want("")
}

func TestAShrinkAlertFollowsASwitchover(t *testing.T) {
	r := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{Every: 3_600_000})
	for _, size := range []int64{100 << 20, 10 << 20} {
		r.AddSnapshot("n1", fsm.SnapshotReport{Sizes: map[string]int64{"data": size}})
	}
	r.Fence()
	r.Promote("n2")
	if got := (View{State: r.State(), Now: fsm.Now()}).shrinkAlerts(r.State().Project("shop")); len(got) != 1 || got[0].Kind != "volume_shrunk" {
		t.Errorf("got %+v", got)
	}
}
