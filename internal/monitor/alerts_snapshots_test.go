package monitor

import (
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestSnapshotAlerts(t *testing.T) {
	const hour = 3_600_000
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every = []fsm.Volume{{Name: "data", Path: "/data"}}, hour
	log.DeployImage(t, "db", "n1", spec)
	want := func(after fsm.Time, kind string) {
		t.Helper()
		var got string
		for _, a := range (View{State: log.State(), Now: fsm.Now() + after}).snapshotAlerts() {
			got += a.Kind
		}
		if got != kind {
			t.Errorf("got %q, want %q", got, kind)
		}
	}
	// commit applies a command that many hours from now.
	commit := func(hours fsm.Time, b fsm.Body) {
		cmd := fsm.NewCommand(b, "test")
		cmd.Time += hours * hour
		if r := log.Append(cmd)[0]; r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	ref := func(number uint64) fsm.SnapshotRef { return log.State().VolumeSnapshot("db", number).Ref() }
	want(hour, "")
	want(2*hour, "snapshot_overdue")
	commit(2, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	commit(2, fsm.SnapshotReport{Ref: ref(1), Error: "disk full"})
	want(2*hour, "snapshot_failing")
	commit(2, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	commit(2, fsm.SnapshotReport{Ref: ref(2), Root: aDigest})
	want(2*hour, "snapshot_overdue") // it has no copy on n2
	commit(2, fsm.SnapshotCopy{Ref: ref(2), Node: "n2"})
	want(3*hour, "")

	settings := log.State().Settings()
	settings.BackupCredential, settings.SnapshotsTo = "s3", "s3://bucket"
	commit(2, fsm.SnapshotS3Status{Project: "db", Error: "access denied"})
	want(3*hour, "") // S3 is not configured
	commit(2, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
	want(3*hour, "snapshot_upload_failing")
	commit(2, fsm.SnapshotS3Status{Project: "db"})

	commit(2, fsm.ClusterLevel{Level: fsm.Level9})
	for log.State().Uptime() < 4*hour {
		commit(2, fsm.ClusterUptime{Uptime: log.State().Uptime() + fsm.UptimeStep})
	}
	want(2*hour, "snapshot_overdue") // S3 has only just been configured
	want(6*hour, "snapshot_upload_failingsnapshot_overdue")
	commit(2, fsm.SnapshotS3Copy{Ref: ref(2), S3: "s3://bucket/db"})

	id := fsm.NewID()
	commit(2, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 2})
	want(6*hour, "snapshot_overdue") // the service still runs
	commit(2, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreVerifying})
	commit(2, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost})
	want(2*hour, "restore_failing")
	commit(2, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	want(2*hour, "")
	want(3*hour, "restore_failing") // it takes too long
	commit(2, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreStopping})
	commit(2, fsm.RestoreReport{Project: "db", ID: id, Phase: fsm.RestoreWriting, Error: "disk full"})
	want(2*hour, "restore_failing")
}

func TestAStalledMoveDoesNotHideOverdueSnapshots(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.MoveStart{ID: fsm.NewID(), Project: "db", To: "n2"})
	for after, want := range map[fsm.Time]int{longStop - 60_000: 0, longStop + 120_000: 1} {
		if got := (View{State: log.State(), Now: fsm.Now() + after}).snapshotAlerts(); len(got) != want || want > 0 && got[0].Kind != "snapshot_overdue" {
			t.Errorf("after %d ms: %+v", after, got)
		}
	}
}

func TestUploadsOfOneNodeDoNotHideAnother(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	log.SetSnapshotsTo(t, "s3://bucket")
	spec, db, web := fsm.DefaultSpec(), fsmtest.Service("postgres", "a"), fsmtest.Service("web", "c")
	spec.Snapshots.Every = 60_000
	db.Spec.Container.Volumes, web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}, []fsm.Volume{{Name: "files", Path: "/files"}}
	log.DeployServices(t, "db", "n1", spec, db, web)
	log.MoveVolume(t, "db", "files", "n2")
	var refs []fsm.SnapshotRef
	for _, node := range []string{"n1", "n2"} {
		log.Must(t, fsm.SnapshotOrder{Project: "db", Node: node})
		ref := log.State().VolumeSnapshot("db", log.State().Project("db").LastSnapshot).Ref()
		log.Must(t, fsm.SnapshotReport{Ref: ref, Root: aDigest})
		refs = append(refs, ref)
	}
	for log.State().Uptime() < 2*uploadGrace {
		log.Must(t, fsm.ClusterUptime{Uptime: log.State().Uptime() + fsm.UptimeStep})
	}
	for i, ref := range slices.Backward(refs) {
		log.Must(t, fsm.SnapshotS3Copy{Ref: ref, S3: "s3://bucket/db"})
		o := View{State: log.State(), Now: fsm.Now() + 2*fsm.Time(uploadGrace)}
		if waits := o.awaitingUpload(log.State().Project("db")) != nil; waits != (i > 0) {
			t.Errorf("with %d snapshots left to upload, one waits: %t", i, waits)
		}
	}
}
