package httpapi_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
)

// blockedWrites reports that no database accepts writes.
type blockedWrites struct{ caughtUp }

func (blockedWrites) Status(_ context.Context, _ *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	return api.Replication{Project: g.Project, Service: g.Service, Primary: g.PrimaryNode(), Members: []api.ReplicationMember{{Responds: true}}}
}

func (b blockedWrites) Blocked(ctx context.Context, s *fsm.State, groups []*fsm.DatabaseGroup) (out api.Replications) {
	for _, g := range groups {
		out = append(out, b.Status(ctx, s, g))
	}
	return out
}

// replicatedAPI returns a cluster with a replicated database in project shop, and a function that returns the response to a viewer
// of one project, shop or blog.
func replicatedAPI(t *testing.T, d httpapi.Operations) (*fsmtest.Replicated, func(viewerOf, path string) string) {
	c := fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	c.Must(t, fsm.ProjectCreate{Name: "blog"})
	for _, project := range []string{"shop", "blog"} {
		c.Must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: project, Hash: hashOf("kt_" + project), Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Viewer, project)}}})
	}
	node := httpapi.New(httpapi.Deps{Replica: only{c.Log}, Node: newGroup(t, 1, nil).replicas[0], Operations: d})
	return c, func(viewerOf, path string) string {
		t.Helper()
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
		r.Header.Set("Authorization", "Bearer kt_"+viewerOf)
		if node.ServeHTTP(w, r); !json.Valid(w.Body.Bytes()) || w.Code >= http.StatusInternalServerError {
			t.Fatalf("GET %s: %d %s", path, w.Code, w.Body)
		}
		return w.Body.String()
	}
}

func TestBlockedWritesAreUnhealthyInEveryResponse(t *testing.T) {
	c, get := replicatedAPI(t, httpapi.Operations{Replication: blockedWrites{}})
	const project, service = `{"well":"unhealthy","reason":"service db: writes are blocked"}`, `{"well":"unhealthy","reason":"writes are blocked"}`
	for path, want := range map[string]string{
		"/api/projects": project, "/api/projects/shop": project,
		"/api/deployments?status=active": service, "/api/deployments/" + c.State().Project("shop").Active: service,
		"/api/databases": service, "/api/projects/shop/databases": service, "/api/projects/shop/databases/db/status": service,
	} {
		if got := get("shop", path); !strings.Contains(got, want) {
			t.Errorf("GET %s returns %s", path, got)
		}
		if got := get("blog", path); strings.Contains(got, "blocked") {
			t.Errorf("GET %s returns to a viewer of another project: %s", path, got)
		}
	}
}

func TestARevertIsShownOnlyToItsProject(t *testing.T) {
	c, get := replicatedAPI(t, httpapi.Operations{})
	failed := c.CancelUpdate()
	const revert, waiting = `"reverting":[{"service":"db","number":2,"waiting":["n2","n3","n1"]}]`, `"waiting_for":"service db to be reverted after deployment #2"`
	for path, texts := range map[string][]string{
		"/api/deployments/" + failed:                           {revert},
		"/api/deployments/" + c.State().Project("shop").Active: {revert},
		"/api/deployments/" + c.Create():                       {waiting},
		"/api/deployments":                                     {revert, waiting},
		"/api/repairs":                                         {`"service":"db","number":1`, `"service":"db","number":2`, "the deployment was cancelled", "stopped for deployment #2, which"},
	} {
		own, other := get("shop", path), get("blog", path)
		for _, want := range texts {
			if !strings.Contains(own, want) {
				t.Errorf("GET %s does not return %s: %s", path, want, own)
			}
		}
		if strings.Contains(other, "shop") || strings.Contains(other, "revert") {
			t.Errorf("GET %s returns to a viewer of another project: %s", path, other)
		}
	}
}

// behind reports that the standbys are more than a segment behind, until it has been asked a number of times.
type behind struct {
	caughtUp
	times *atomic.Int32
}

func (l behind) Status(ctx context.Context, s *fsm.State, g *fsm.DatabaseGroup) api.Replication {
	r := l.caughtUp.Status(ctx, s, g)
	if l.times.Add(-1) >= 0 {
		for _, m := range r.Members {
			*m.Lag = fsm.MaxSwitchoverLag + 1
		}
	}
	return r
}

func TestASwitchoverWaitsForAStandbyThatIsBrieflyBehind(t *testing.T) {
	times := new(atomic.Int32)
	times.Store(1)
	c, _ := replicatedAPI(t, httpapi.Operations{})
	node := httpapi.New(httpapi.Deps{Replica: only{c.Log}, Node: newGroup(t, 1, nil).replicas[0], Replication: behind{times: times}})
	c.Must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "operator", Hash: hashOf("kt_operator"), Role: fsm.TokenLimited, Grants: []fsm.Grant{in(fsm.Operator, "shop")}}})
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/projects/shop/databases/db/switchover", strings.NewReader("{}"))
	r.Header.Set("Authorization", "Bearer kt_operator")
	r.Header.Set("Content-Type", "application/json")
	if node.ServeHTTP(w, r); w.Code != http.StatusAccepted {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}

func TestADrainPlanSaysWhenADatabaseHasNoPrimary(t *testing.T) {
	c, get := replicatedAPI(t, httpapi.Operations{})
	c.Must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: "all", Hash: hashOf("kt_all"), Role: fsm.TokenLimited, Grants: []fsm.Grant{{Role: fsm.Viewer}}}})
	want := func(noPrimary bool) {
		t.Helper()
		if got := get("all", "/api/cluster/peers/n3/drain"); !strings.Contains(got, `"role":"standby"`) || strings.Contains(got, `"no_primary":true`) != noPrimary {
			t.Errorf("in phase %s, the plan is %s", c.Group().Phase, got)
		}
	}
	want(false)
	c.Fence()
	want(true)
	c.Promote("n2")
	want(false)
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	c.Repair()
	if got := get("all", "/api/cluster/peers/n2/drain"); !strings.Contains(got, `"stay":["n1","n3"]`) {
		t.Errorf("for a stopped database, the plan is %s", got)
	}
}
