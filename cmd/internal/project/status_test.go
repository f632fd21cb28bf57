package project

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func TestHealthIsShownWithItsReasons(t *testing.T) {
	p := projectStatus{Project: api.Project{Project: fsm.Project{Name: "hello", Active: "D1", Health: fsm.Condition{Status: fsm.HealthDegraded, Reason: "1 of 2 replicas serve"}}},
		Active: &fsm.Deployment{ID: "D1", Instances: []fsm.Instance{{Node: "n1", Status: fsm.HealthHealthy},
			{Node: "n2", Status: fsm.HealthUnhealthy, Reason: "it keeps ending", Restarts: 7}}}}
	var text string
	for _, row := range p.rows(nil) {
		text += strings.Join(row, "|") + "\n"
	}
	for _, want := range []string{"health|degraded: 1 of 2 replicas serve\n", "on n2|unhealthy: it keeps ending; its container was restarted 7 times\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
	if strings.Contains(text, "on n1") {
		t.Errorf("what is well is listed:\n%s", text)
	}
}

func TestOnDemandDeploymentsAreShown(t *testing.T) {
	d := fsm.Deployment{ID: "D1", Status: fsm.StatusSuperseded, WantedAt: fsm.Now() - 90*60_000}
	if rows := originRows(d); len(rows) != 1 || rows[0][0] != "on-demand" || !strings.Contains(rows[0][1], "1h ago") {
		t.Errorf("it is shown as %v", rows)
	}
}

// Each failed attempt gets one row; the announcement of a retry gets none.
func TestFailedAttemptsAreShownWithTimeAndReason(t *testing.T) {
	at := fsm.Now()
	rows := failedAttemptRows([]fsm.Event{{At: at, Phase: fsm.PhaseBuilding, Message: "entered building"},
		{At: at, Phase: fsm.PhaseBuilding, Node: "n2", Message: "attempt 1 failed: no route to host"},
		{At: at, Phase: fsm.PhaseBuilding, Node: "n2", Message: "attempt 2 of 5 follows"},
		{At: at, Phase: fsm.PhaseBuilding, Node: "n2", Message: "attempt 2 failed: no route to host"}})
	if len(rows) != 2 || rows[0][0] != at.Std().Local().Format(time.DateTime) || rows[1][3] != "attempt 2 failed: no route to host" {
		t.Errorf("it shows %v", rows)
	}
}

func TestStatusSaysThatARestoreWaitsForItsNode(t *testing.T) {
	r := &fsm.Restore{Snapshot: 4, Node: "n3", Owner: "n2", Phase: fsm.RestoreWriting, Incomplete: true}
	for state, waits := range map[fsm.NodeState]bool{fsm.NodeReady: false, fsm.NodeAway: true} {
		var n api.Peer
		n.ID, n.State = "n3", state
		if got := describeRestore("shop", r, []api.Peer{n}); strings.Contains(got, "kontiki volume restore shop --cancel") != waits {
			t.Errorf("while n3 is %s, the status is %q", state, got)
		}
	}
}

func TestStatusDoesNotSuggestAStartWhileDataIsMissing(t *testing.T) {
	p := projectStatus{Project: api.Project{Project: fsm.Project{Name: "shop", Active: "D1", Health: fsm.Condition{Status: fsm.HealthStopped}}}, Active: &fsm.Deployment{ID: "D1"}}
	for want, alert := range map[string]api.Alert{
		"kontiki volume list shop": {Kind: "volume_missing", Severity: api.SeverityCritical},
		"kontiki start shop":       {Kind: "volume_missing", Severity: api.SeverityWarning}, // a standby has the data
	} {
		p.Alerts = []api.Alert{alert}
		if rows := p.rows(nil); !slices.ContainsFunc(rows, func(row []string) bool { return slices.Equal(row, []string{"next", want}) }) {
			t.Errorf("%q is not in %q", want, rows)
		}
	}
}

func TestStatusSaysThatADeploymentWaitsForAOneShotService(t *testing.T) {
	r, migrate := fsmtest.NewReplicated(t, 1), fsmtest.Service("migrate", "1")
	migrate.OneShot, migrate.DependsOn = true, []fsm.Dependency{{Service: "db", Condition: fsm.ServiceHealthy}}
	migrate.Spec.Replicas, migrate.Spec.Network.Private = 1, true
	services, id, seen := append(fsmtest.PostgresServices("", "1", "1"), migrate), r.Create(), false
	services[0].DependsOn = []fsm.Dependency{{Service: "migrate", Condition: fsm.ServiceCompleted}}
	r.Advance(id, services, func(w *fsm.Deployment, _ fsm.StepReport) bool {
		runs := w.Service == "migrate" && w.Phase == fsm.PhaseCopyingFiles
		if got := statusSummary(*r.State().WithServices(r.State().Deployment(id))); strings.HasSuffix(got, "; waiting for migrate to finish") != runs {
			t.Errorf("with %s in %s, the summary is %q", w.Service, w.Phase, got)
		}
		seen = seen || runs
		return false
	})
	if !seen {
		t.Errorf("the service did not run: %+v", r.State().Deployment(id).Failure)
	}
}
