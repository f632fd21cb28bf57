package impact_test

import (
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/plantext"
)

func TestReplicatedDatabase(t *testing.T) {
	r := fsmtest.NewReplicated(t, 5)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	want := func(node string, outcome api.Outcome, text string) {
		t.Helper()
		var got api.ServiceImpact
		for _, s := range (&cluster{Log: r.Log, t: t}).predict(node).Services {
			if s.Service == "db" {
				got = s
			}
		}
		if got.Outcome != outcome || !strings.Contains(plantext.ServiceImpact(got), text) {
			t.Errorf("without %s: got %+v, want %q (%s)", node, got, outcome, text)
		}
	}
	set := func(state fsm.NodeState, nodes ...string) {
		for _, id := range nodes {
			r.Must(t, fsm.NodeStatus{ID: id, State: state, Reason: "set by the test"})
		}
	}
	want("n1", api.OutcomeDown, "no standby has caught up")
	r.Protect("n2", "n3")
	report := func(n3 fsm.HealthStatus) {
		r.Must(t, fsm.HealthNote{Deployment: r.Workload("db").ID, Status: fsm.HealthHealthy,
			Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthHealthy}, {Node: "n2", Status: fsm.HealthHealthy}, {Node: "n3", Status: n3}}})
	}
	report(fsm.HealthStarting)
	want("n2", api.OutcomeDown, "until a standby returns")
	report(fsm.HealthHealthy)
	want("n1", api.OutcomePromotion, "keeps running on n2, n3; a standby becomes the primary")
	want("n2", api.OutcomeDegraded, "keeps running on n1, n3; writes continue")
	want("n4", "", "")

	set(fsm.NodeAway, "n4", "n5")
	want("n1", api.OutcomeDown, "requires the cluster's quorum")
	want("n2", api.OutcomeDegraded, "writes continue")
	set(fsm.NodeReady, "n4", "n5")

	set(fsm.NodeAway, "n3")
	want("n1", api.OutcomeDown, "requires both standbys")
	want("n2", api.OutcomeDown, "until a standby returns")
	set(fsm.NodeReady, "n3")

	set(fsm.NodeAway, "n1")
	want("n2", api.OutcomeDown, "the primary on n1 is down too")
}
