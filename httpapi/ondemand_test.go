package httpapi_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// An on-demand deployment appears wherever the API reports what is serving: the deployment, its node, a drain, and the
// statistics. The plan for an exclusive deployment says that it will be stopped.
func TestReleasesOnDemandAreShown(t *testing.T) {
	g := monitored(t, twoNodesReport())
	c := g.client(t, adminSecret, 0)
	volumes := api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, Overlap: new(true)}
	first := g.image(t, c, api.Deploy{Spec: volumes}, "n1")
	g.image(t, c, api.Deploy{}, "n1")
	finishRepairs := func(node string) {
		for r := range g.replicas[0].State().PendingRepairs(node) {
			g.must(t, fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Instance: fsm.Instance{Node: node}})
		}
	}
	finishRepairs("n1")
	d, err := c.Deployment(t.Context(), first.ID)
	if err != nil || d.OnDemand() {
		t.Fatalf("%+v, %v", d, err)
	}
	g.must(t, fsm.ReleaseWanted{ID: first.ID})
	g.must(t, fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: "app", Deployment: first.ID, Reason: "test"})
	finishRepairs("n2")
	if d, err = c.Deployment(t.Context(), first.ID); err != nil || !d.OnDemand() || !d.Serves("n2") {
		t.Errorf("%+v, %v", d, err)
	}
	res := g.ask(t, "GET", "/api/deployments/"+first.ID, "")
	if got := read(t, res); !strings.Contains(got, `"wanted_at":"`) {
		t.Errorf("it is told as %s", got)
	}
	if plan, err := c.DrainPlan(t.Context(), "n2"); err != nil || len(plan.Moves) != 1 || plan.Moves[0].Deployment != first.ID || plan.Moves[0].Preview {
		t.Errorf("%+v, %v", plan, err)
	}
	peers, err := c.Peers(t.Context())
	if err != nil || peers.Items[1].Serves != 1 {
		t.Errorf("%+v, %v", peers, err)
	}
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_deployments{phase="active",status="superseded"}`: 1})
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	p, err := c.Plan(t.Context(), "app", client.PlanRequest{Source: fsm.SourceImage, Exclusive: true, Replicas: fsm.ReplicasAll})
	if want := (api.PlanContainer{Node: "n2", Deployment: first.ID, Number: first.Number}); err != nil || !slices.Contains(p.Stops, want) {
		t.Errorf("stops %+v, %v", p.Stops, err)
	}
}
