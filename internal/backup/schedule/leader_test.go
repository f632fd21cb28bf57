package schedule

import (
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
