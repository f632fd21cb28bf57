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

func TestDatabaseAlertNamesEveryService(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "1"), fsmtest.Service("worker", "1"))
	files := map[string]string{}
	for _, w := range log.State().ActiveWorkloads(log.State().Project("shop")) {
		files[w.ID] = "/app/app.db"
	}
	got := View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": {DatabaseFiles: files}}}}.databaseAlerts()
	if len(got) != 1 || !strings.Contains(got[0].Message, "service web ") || !strings.Contains(got[0].Message, "service worker ") {
		t.Errorf("got %+v", got)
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

func TestContainerDataSavedAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	log.Must(t, fsm.TrashAdd{Project: "shop", Name: "container-1", Node: "n1", Index: log.State().Index, Reason: fsm.TrashedWithContainer + "/app/app.db"})
	log.Must(t, fsm.TrashAdd{Project: "shop", Name: "other", Node: "n1", Index: log.State().Index, Reason: "deleted"})
	id := log.State().Trash()[0].ID
	got := api.DataAlerts(View{State: log.State()}.Alerts(), "shop")
	if len(got) != 1 || !strings.Contains(got[0].Message, "/app/app.db") || !strings.Contains(got[0].Hint, "trash export "+id) {
		t.Errorf("got %+v", got)
	}
	log.Must(t, fsm.TrashPurge{Project: "shop", ID: id})
	if got := (View{State: log.State()}).savedDataAlerts(); len(got) > 0 {
		t.Errorf("a purged entry is reported: %+v", got)
	}
	log.Must(t, fsm.TrashAdd{Project: "shop", Name: "queue", Node: "n1", Index: log.State().Index, Reason: fsm.TrashedAfterFailure})
	if got := (View{State: log.State()}).savedDataAlerts(); len(got) != 1 || !strings.Contains(got[0].Hint, "current data of volume queue. If you do not need it, run kontiki volume trash purge ") {
		t.Errorf("a failed deployment's volume is reported as %+v", got)
	}
}

func TestContainerDataLostAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	created := log.State().Project("shop").CreatedAt
	for at, want := range map[fsm.Time]int{created: 1, created - 1: 0} {
		report := inventory.Report{Lost: []inventory.LostData{{Project: "shop", Paths: "/app/app.db", Error: "no space", At: at}, {Project: "deleted", At: at}}}
		got := View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": api.Summarise(report)}}}.lostDataAlerts()
		if len(api.DataAlerts(got, "shop")) != want || len(got) != want || want > 0 && !strings.Contains(got[0].Message, "/app/app.db could not be saved: no space") {
			t.Errorf("got %+v, want %d alerts", got, want)
		}
	}
	lost := api.Summarise(inventory.Report{Lost: []inventory.LostData{{Project: "shop", Paths: "/app/app.db", At: created}}})
	notes := new(Watch).Evaluate(View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": lost, "n2": lost}}}, created.Std())
	if len(notes) != 2 || notes[0].Object != "shop/n1" || notes[1].Object != "shop/n2" {
		t.Errorf("the first evaluation records %+v, want one alert per node", notes)
	}
	unknown := inventory.Report{Lost: []inventory.LostData{{Project: "shop", Error: "no space", At: created}}}
	got := View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": api.Summarise(unknown)}}}.lostDataAlerts()
	if len(got) != 1 || !strings.Contains(got[0].Message, "may have lost data") {
		t.Errorf("without paths, got %+v", got)
	}
	unknown.Lost[0].Paths = inventory.LostMemory
	got = View{State: log.State(), Leader: &api.LeaderStatus{Nodes: map[string]api.NodeSummary{"n1": api.Summarise(unknown)}}}.lostDataAlerts()
	if len(got) != 1 || !strings.Contains(got[0].Message, "last save on node n1: no space") || !strings.Contains(got[0].Hint, "appendonly") {
		t.Errorf("for a killed database, got %+v", got)
	}
}

func TestDatabaseAlertResolvesOnlyAfterAScan(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "shop", "n1", fsm.DefaultSpec())
	id := log.State().Project("shop").Active
	log.Must(t, fsm.HealthNote{Deployment: id, Status: fsm.HealthHealthy, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthHealthy}}})
	resolves := func(holdings ...inventory.Holding) bool {
		nodes := map[string]api.NodeSummary{"n1": api.Summarise(inventory.Report{Holdings: holdings})}
		return View{State: log.State(), Leader: &api.LeaderStatus{Nodes: nodes}}.canResolve(&fsm.Alert{Kind: api.AlertDatabaseOutsideVolume, Object: "shop"}, 0)
	}
	for state, want := range map[inventory.ScanState]bool{"": true, inventory.ScanPending: false, inventory.ScanFailed: false} {
		if got := resolves(inventory.Holding{Deployment: id, Unscanned: state}); got != want {
			t.Errorf("%q: got %t", state, got)
		}
	}
	if resolves() {
		t.Error("a report that omits the container resolves the alert")
	}
	if log.Must(t, fsm.ProjectStop{Project: "shop"}); !resolves() {
		t.Error("the alert of a stopped project stays open")
	}
	if log.Must(t, fsm.ProjectDelete{Name: "shop"}); !resolves() {
		t.Error("the alert of a deleted project stays open")
	}
}

func TestAnUnwarnedRedeploymentOfADeletedProjectRaisesAnAlert(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	spec := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}.WithDefaults()
	want := func(when string, count int) {
		t.Helper()
		// An alert without a project is visible only to those who may see the entry.
		if got := (View{State: log.State()}).redeployedAlerts(); len(got) != count || count > 0 && (got[0].Project != "" || !strings.Contains(got[0].Hint, "trash restore "+log.State().Trash()[0].ID)) {
			t.Errorf("%s: got %+v", when, got)
		}
	}
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.ProjectDelete{Name: "db"})
	want("after the deletion", 0)
	log.DeployImage(t, "db", "n1", api.Spec{}.WithDefaults())
	want("after a deployment without the volume", 1)
	id := fsm.NewID()
	log.Must(t, fsm.DeploymentCreate{ID: id, Project: "db", Spec: spec, ClusterWide: true, Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "registry.example.org/app:1"}}},
		fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
	log.FinishImage(t, id, "n1")
	want("after an admin's deployment", 1)
	log.Must(t, fsm.ProjectStop{Project: "db"}, fsm.TrashRestore{Project: "db", IDs: []string{log.State().Trash()[0].ID}})
	want("after the restore", 0)
	log.Must(t, fsm.ProjectDelete{Name: "db"})
	trash := log.State().Trash()
	log.Must(t, fsm.TrashRestore{Project: "db", IDs: []string{trash[0].ID}})
	log.DeployImage(t, "db", "n1", spec)
	want("after a restore that skips the last deletion", 0)
}
