package monitor

import (
	"testing"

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
