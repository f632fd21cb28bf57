package monitor

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestTheHintOfAFailingRepairFollowsItsVolumes(t *testing.T) {
	log := fsmtest.NewArchived(t, "db")
	want := func(service, suffix string) {
		t.Helper()
		s := log.State()
		r := &fsm.Repair{Project: "shop", Node: "n1", Deployment: s.Workload(s.ActiveOf(s.Project("shop")), service).ID}
		if got := repairHint(s, r); !strings.HasSuffix(got, suffix) {
			t.Errorf("the hint for %s is %q", service, got)
		}
	}
	want("db", "kontiki node drain n1 --move-volumes")
	snapshot := log.AddBases(t, "shop", "")
	log.Must(t, fsm.VolumesReport{Project: "shop", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "db"}}})
	want("db", "kontiki volume list shop")
	log.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: snapshot.Number})
	want("db", "kontiki volume snapshots shop")
	want("web", "kontiki node drain n1")
}
