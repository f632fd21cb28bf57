package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/plantext"
)

func TestPlanShowsTheReleaseCommandWhenItRuns(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	for range 2 {
		g.image(t, c, api.Deploy{Spec: api.Spec{Release: []string{"rake", "db:migrate"}}}, "n1")
	}
	check := func(what string, plan api.Plan, err error, want bool) {
		t.Helper()
		if text := fmt.Sprint(plantext.Steps(plan)); err != nil || strings.Contains(text, "run the release command: rake db:migrate") != want {
			t.Errorf("%s: %s, %v", what, text, err)
		}
	}
	for what, in := range map[string]api.Deploy{"redeploy": {}, "preview": {Preview: true}, "cleared": {Spec: api.Spec{Release: []string{}}}} {
		in.Image, in.Inherit = &fsm.Image{Reference: "nginx"}, api.InheritLive
		plan, err := c.PlanDeploy(t.Context(), "app", api.PlanRequest{Deploy: in})
		check(what, plan, err, what == "redeploy")
	}
	rollback, err := c.RollbackPlan(t.Context(), "app", "")
	check("rollback", rollback.Plan, err, false)
}
