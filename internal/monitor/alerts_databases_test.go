package monitor

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

func TestDatabaseOutsideVolumeAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	report := inventory.Report{Holdings: []inventory.Holding{{Project: "shop", Deployment: log.State().Project("shop").Active, DatabaseFiles: "/app/db.sqlite3"}}}
	alerts := func() []api.Alert {
		return api.DataAlerts(View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": api.Summarise(report)}}}.Alerts(), "shop")
	}
	if got := alerts(); len(got) != 1 || !strings.Contains(got[0].Message, "/app/db.sqlite3") || !strings.Contains(got[0].Hint, "kontiki cp shop:") {
		t.Errorf("got %+v", got)
	}
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	if got := alerts(); len(got) > 0 {
		t.Errorf("the replaced container is still reported: %+v", got)
	}
}

func TestDatabaseAlertDoesNotSuggestLeavingImageVolumes(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	live := log.State().ActiveOf(log.State().Project("shop"))
	if without, with := disposableHint(live), disposableHint(live.WithImageData([]string{"/data"})); !strings.Contains(without, "fresh") || strings.Contains(with, "fresh") {
		t.Errorf("got %q without an image volume, and %q with one", without, with)
	}
}
