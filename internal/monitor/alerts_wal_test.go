package monitor

import (
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestWALAlerts(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"}, fsm.Node{ID: "n2", ClusterAddr: "n2:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.ProjectCreate{Name: "shop"})
	want := func(kinds string, after ...fsm.Body) {
		t.Helper()
		log.Must(t, after...)
		var got string
		for _, a := range (View{State: log.State()}).walAlerts() {
			got += a.Kind + " "
		}
		if got != kinds {
			t.Errorf("got %q, want %q", got, kinds)
		}
	}
	report := func(x fsm.ArchiveProblem) fsm.Body { return fsm.ArchiveStatus{Project: "shop", Problem: x} }
	want("wal_archive_failing ", report(fsm.ArchiveProblem{Node: "n1", Failing: "access denied"}))
	want("wal_archive_failing wal_gap ", report(fsm.ArchiveProblem{Node: "n2", Failing: "timeout", Gap: "the spool is full"}))
	want("wal_archive_failing wal_gap ", report(fsm.ArchiveProblem{Node: "n1"}))
	want("", fsm.NodeStatus{ID: "n2", State: fsm.NodeLost, Reason: "lost"}, fsm.NodeRemove{ID: "n2"})
}

func TestARestoreThatStopsAtAGapRaisesAnAlert(t *testing.T) {
	log := fsmtest.NewArchived(t, "orders", "users")
	v := log.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100},
		fsm.DatabaseBase{Service: "users", Volume: "users", Archive: "b", Timeline: 1, Time: 100})
	restore := func(result fsm.Replay) {
		log.StartRecovery(t, "shop", result.Volume)
		report := fsm.RestoreReport{Project: "shop", ID: log.State().Project("shop").Restore.ID, Phase: fsm.RestoreVerifying, Replays: []fsm.Replay{{Volume: "other"}}}
		if log.Try(report) == nil {
			t.Fatal("the result for another volume is accepted")
		}
		report.Replays = []fsm.Replay{result}
		log.Must(t, report, fsm.RestoreReport{Project: "shop", ID: report.ID, Phase: fsm.RestoreStopping}, fsm.RestoreReport{Project: "shop", ID: report.ID, Phase: fsm.RestoreWriting})
	}
	want := func(after fsm.Time, want string) {
		t.Helper()
		var got string
		for _, a := range api.DataAlerts(View{State: log.State(), Now: log.State().LogTime + after}.Alerts(), "shop") {
			if a.Kind == api.AlertWALReplayIncomplete {
				got += strings.TrimPrefix(a.Message, "project shop was restored without its latest commits: ")
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	const gap = "the database in volume orders was recovered up to 2096-10-02 07:06:40 UTC (gap)"
	restore(fsm.Replay{Volume: "orders", Until: 4e12, Error: "gap"})
	want(0, gap)
	restore(fsm.Replay{Volume: "users", Until: 4e12})
	want(0, gap)
	want(fsm.Time(24*time.Hour/time.Millisecond), "")
	restore(fsm.Replay{Volume: "orders", Error: "gap"})
	want(0, "the database in volume orders was recovered up to "+alertTime(v.Instant())+" (gap)")
	restore(fsm.Replay{Volume: "orders", Until: 4e12})
	want(0, "")
}

func TestSwitchingToARecoveryResolvesTheAlertOfAnIncompleteReplay(t *testing.T) {
	log := fsmtest.NewArchived(t, "orders", "users")
	base := log.AddBases(t, "shop", "", fsm.DatabaseBase{Service: "orders", Volume: "orders", Archive: "a", Timeline: 1, Time: 100})
	finishRestore := func(replays ...fsm.Replay) {
		t.Helper()
		for r := log.State().Project("shop").Restore; r.Active(); r = log.State().Project("shop").Restore {
			log.Must(t, fsm.RestoreReport{Project: "shop", ID: r.ID, Phase: r.Phase, Replays: replays})
			replays = nil
		}
	}
	alerts := func() []api.Alert { return View{State: log.State(), Now: log.State().LogTime}.walAlerts() }
	log.StartRecovery(t, "shop", "orders")
	finishRestore(fsm.Replay{Volume: "orders", Until: 150, Error: "gap"})

	// kontiki db restore --at
	log.Must(t, fsm.DatabaseRecover{Project: "shop", Volume: "orders", Target: fsm.PointInTime{Service: "orders", Base: base.Number, Time: 200}})
	recovered := log.State().VolumeSnapshot("shop", log.State().Project("shop").LastSnapshot)
	log.Must(t, fsm.SnapshotReport{Ref: recovered.Ref(), Root: base.Root})
	if got := alerts(); len(got) != 1 || got[0].Kind != api.AlertWALReplayIncomplete || !strings.HasSuffix(got[0].Hint, "kontiki db restore shop orders --at TIME --switch") {
		t.Fatalf("before the switch, the alerts are %+v", got)
	}

	// kontiki db restore --switch
	log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: recovered.Number})
	finishRestore()
	if got := alerts(); len(got) > 0 {
		t.Errorf("after the switch, the alerts are %+v", got)
	}
}
