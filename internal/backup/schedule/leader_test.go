package schedule

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestLaterAttemptsMayStallForLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for attempt, limit := range map[uint64]time.Duration{1: 15 * time.Minute, 3: time.Hour, 100: 8 * time.Hour} {
			w, b := watch{}, &fsm.Backup{ID: "b", Attempt: attempt}
			w.stalled(b)
			time.Sleep(limit - time.Second)
			early := w.stalled(b)
			if time.Sleep(time.Second); early || !w.stalled(b) {
				t.Errorf("attempt %d does not stall after %s", attempt, limit)
			}
		}
	})
}

func TestABackupWaitsAnHourForRestoredVolumes(t *testing.T) {
	log := fsmtest.NewReplicated(t, 2)
	if restoring(log.State()) {
		t.Error("a backup waits without a restore")
	}
	log.Must(t, fsm.SnapshotsImport{Project: "db", Key: fsm.Sealed{Key: "k1", Box: []byte("box")}, Last: 1, Recover: true,
		Volumes:   []fsm.VolumeRecord{{Name: "data", Node: "gone"}},
		Snapshots: []fsm.VolumeSnapshot{{Number: 1, Node: "gone", Volumes: []string{"data"}, Root: "sha256:" + strings.Repeat("a", 64), S3: "s3://bucket/db"}}})
	var w watch
	if now := time.Now(); !w.postpones(restoring(log.State()), now) || w.postpones(true, now.Add(maxRestoreWait)) {
		t.Error("the backup starts at once, or never")
	}
}

func TestAFencedClusterOrdersNoBackups(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level7})
	settings := log.State().Settings()
	settings.BackupEvery, settings.BackupTo, settings.BackupRecipients = 3_600_000, "/backups", []string{"age1qqqqqqqqqqqqqqqqqqqqqqqqq"}
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
	for _, fenced := range []bool{true, false} {
		s := New(Config{Node: "n1", State: log.State, Propose: log.Propose, Fenced: func() bool { return fenced }})
		if err := s.leadOnce(t.Context(), 1, &watch{}); err != nil {
			t.Fatal(err)
		}
		if ordered := len(slices.Collect(log.State().Backups())) > 0; ordered == fenced {
			t.Errorf("fenced is %t, and ordered is %t", fenced, ordered)
		}
	}
}
