package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/deploy"
	"kontiki/internal/reconcile/placement"
)

const teamHash = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"

func protectedSpec() api.Spec {
	return api.Spec{Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}, Domains: []string{"a.example.org", "b.example.org"}, Port: new(8080),
		Env:  map[string]string{"DATABASE_URL": canary},
		Edge: &api.EdgeSpec{Access: &fsm.Access{Users: map[string]string{"team": teamHash}, Networks: []string{"10.0.0.0/8"}}}}
}

func TestPlanAndResponseWarnOfRemovals(t *testing.T) {
	testtier.Slow(t)
	const (
		volume   = "unmount volume data from /data: its data stays on the node"
		variable = "remove variable DATABASE_URL"
		public   = "remove all access restrictions: the project will be public"
		unless   = " (unless kontiki.yaml sets it)"
	)
	image, git := &fsm.Image{Reference: "nginx"}, &fsm.Git{URL: "https://git.example.org/app.git"}
	access := func(a fsm.Access) api.Spec { return api.Spec{Edge: &api.EdgeSpec{Access: &a}} }
	for name, tt := range map[string]struct {
		in   api.Deploy
		want []string
	}{
		"the same spec":  {api.Deploy{Image: image, Spec: protectedSpec()}, nil},
		"inherited":      {api.Deploy{Image: image, Inherit: api.InheritLive}, nil},
		"a preview":      {api.Deploy{Image: image, Preview: true}, nil},
		"defaults":       {api.Deploy{Image: image}, []string{volume, variable, public}},
		"an unread file": {api.Deploy{Git: git}, []string{volume + unless, variable + unless, public + unless}},
		"empty access":   {api.Deploy{Git: git, Inherit: "1", Spec: access(fsm.Access{})}, []string{public}},
		"another network": {api.Deploy{Image: image, Inherit: api.InheritLive, Spec: access(fsm.Access{Networks: []string{"192.0.2.0/24"}})},
			[]string{"remove access for user team", "remove access from 10.0.0.0/8"}},
		"fewer domains": {api.Deploy{Image: image, Inherit: api.InheritLive, Spec: api.Spec{Domains: []string{"b.example.org"}}}, []string{"remove domain a.example.org"}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, 1, nil)
			c := g.client(t, adminSecret, 0)
			g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
			g.image(t, c, api.Deploy{Spec: protectedSpec()}, "n1")
			entries := g.length()
			plan, err := c.PlanDeploy(t.Context(), "app", api.PlanRequest{Deploy: tt.in})
			if diff := cmp.Diff(tt.want, deploy.Warnings(plan.Changes)); err != nil || diff != "" || g.length() != entries {
				t.Errorf("plan: %v, %d new log entries\n%s", err, g.length()-entries, diff)
			}
			if text := fmt.Sprint(plan); strings.Contains(text, canary) || strings.Contains(text, teamHash) {
				t.Errorf("the plan has a secret: %s", text)
			}
			if diff := cmp.Diff(tt.want, g.warnings(t, "deployments", tt.in)); diff != "" {
				t.Errorf("response:\n%s", diff)
			}
		})
	}
}

// warnings queues a deployment of project app without asking for a plan, and returns the warnings in the response.
func (g *group) warnings(t *testing.T, route string, in any) []string {
	t.Helper()
	body, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	res := g.ask(t, "POST", "/api/projects/app/"+route, string(body))
	var out api.QueuedDeployment
	if text := read(t, res); json.Unmarshal([]byte(text), &out) != nil || res.StatusCode != http.StatusCreated || out.ID == "" {
		t.Fatalf("status %d: %s", res.StatusCode, text)
	}
	return out.Warnings
}

func TestPromotingAnOlderPreviewWarnsOfRestoredAccess(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	access := func(networks ...string) api.Spec {
		return api.Spec{Edge: &api.EdgeSpec{Access: &fsm.Access{Networks: networks}}}
	}
	g.image(t, c, api.Deploy{Spec: access("10.0.0.0/8")}, "n1")
	g.image(t, c, api.Deploy{Spec: access("10.0.0.0/8", "192.0.2.0/24"), Preview: true}, "n1")
	for _, want := range []bool{false, true} {
		plan, err := c.RollbackPlan(t.Context(), "app", "2")
		if got := deploy.Warnings(plan.Changes); err != nil || slices.Contains(got, "add access from 192.0.2.0/24") != want {
			t.Errorf("with an older preview: %t, the warnings are %q: %v", want, got, err)
		}
		g.image(t, c, api.Deploy{Spec: access("10.0.0.0/8")}, "n1")
	}
}

func TestPlansOfRollbackAndEnvApply(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	g.image(t, c, api.Deploy{Spec: api.Spec{Domains: []string{"old.example.org"}}}, "n1")
	g.must(t, fsm.ProjectEnv{Project: "app", Set: map[string]fsm.Sealed{"OLD": {Key: "k1", Box: []byte("x")}}})
	g.image(t, c, api.Deploy{Spec: protectedSpec()}, "n1")
	g.must(t, fsm.ProjectEnv{Project: "app", Set: map[string]fsm.Sealed{"NEW": {Key: "k1", Box: []byte("x")}}, Unset: []string{"OLD"}})

	plan, err := c.ApplyEnvPlan(t.Context(), "app")
	want := []api.PlanChange{{Action: api.PlanAdd, Kind: api.ChangeVariable, Name: "NEW", Message: "add variable NEW"},
		{Action: api.PlanRemove, Kind: api.ChangeVariable, Name: "OLD", Message: "remove variable OLD", Warning: true}}
	if diff := cmp.Diff(want, plan.Changes); err != nil || diff != "" {
		t.Errorf("env apply: %v\n%s", err, diff)
	}
	if strings.Contains(fmt.Sprint(plan), teamHash) {
		t.Error("the plan has a password hash")
	}
	if got := g.warnings(t, "rollback", api.Rollback{Variables: true}); !slices.Equal(got, []string{"remove variable OLD"}) {
		t.Errorf("env apply warns %q", got)
	}
	plan, err = c.RollbackPlan(t.Context(), "app", "1")
	warnings := []string{"unmount volume data from /data: its data stays on the node", "remove variable DATABASE_URL", "remove variable OLD", deploy.Public.Message}
	if diff := cmp.Diff(warnings, deploy.Warnings(plan.Changes)); err != nil || diff != "" {
		t.Errorf("rollback: %v\n%s", err, diff)
	}
	if diff := cmp.Diff(warnings, g.warnings(t, "rollback", api.Rollback{Deployment: "1"})); diff != "" {
		t.Errorf("response to the rollback:\n%s", diff)
	}
	queued := slices.Collect(g.State().DeploymentsIn(fsm.StatusQueued))[0]
	g.must(t, fsm.DeploymentStart{ID: queued.ID, Builder: "n1", Targets: []string{"n1"}})
	undo := fmt.Sprintf("revert deployment #%d, which is still in progress. When it finishes, it is replaced by a redeployment of #2, which lacks its changes, including those to access rules", queued.Number)
	if plan, err = c.ApplyEnvPlan(t.Context(), "app"); err != nil || !slices.Contains(deploy.Warnings(plan.Changes), undo) {
		t.Errorf("env apply during a deployment: %+v, %v", plan.Changes, err)
	}
}

func TestAReviewedRollbackDoesNotSupersedeALaterDeployment(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.image(t, c, api.Deploy{}, "n1")
	g.image(t, c, api.Deploy{}, "n1")
	reviewed, err := c.RollbackPlan(t.Context(), "app", "1")
	if err != nil {
		t.Fatal(err)
	}
	g.must(t, fsm.DeploymentRollback{ID: fsm.NewID(), Project: "app", Variables: true})
	_, err = c.RollbackWith(t.Context(), "app", api.Rollback{Deployment: "1", PlanDigest: reviewed.Digest})
	wantCode(t, err, errs.Conflict)
}

func TestPlanNamesOnlyNodesThatAreUsed(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	used := map[string]bool{}
	for i := range 8 {
		project, in := fmt.Sprintf("db%d", i), api.Deploy{Create: true, Image: &fsm.Image{Reference: "postgres"}}
		plan, err := c.PlanDeploy(t.Context(), project, api.PlanRequest{Deploy: in})
		want := placement.New(g.State(), nil).Targets(&fsm.Deployment{Project: project, Source: fsm.Source{Type: fsm.SourceImage}})
		if err != nil || plan.NodesPending || !slices.Equal(plan.Nodes, want) {
			t.Fatalf("%s is planned on %v and the leader picks %v: %v", project, plan.Nodes, want, err)
		}
		used[want[0]] = true
	}
	if len(used) != 2 {
		t.Errorf("only %v is ever used", used)
	}
	// A built image runs on its builder, which is chosen when the build starts.
	for _, in := range []api.PlanRequest{{Create: true, Complete: true, Kind: fsm.ArtifactImage}, {Create: true}} {
		if plan, err := c.PlanDeploy(t.Context(), "app", in); err != nil || !plan.NodesPending || len(plan.Nodes) > 0 {
			t.Errorf("%+v is planned on %v: %v", in, plan.Nodes, err)
		}
	}
	g.image(t, c, api.Deploy{}, "n2")
	in := api.PlanRequest{Complete: true, Kind: fsm.ArtifactImage}
	if plan, err := c.PlanDeploy(t.Context(), "app", in); err != nil || plan.NodesPending || !slices.Equal(plan.Nodes, []string{"n2"}) {
		t.Errorf("a redeploy is planned on %v: %v", plan.Nodes, err)
	}
}

func TestPlanRefusesServicesUntilAllNodesAreUpgraded(t *testing.T) {
	c := newGroup(t, 1, nil).client(t, adminSecret, 0)
	_, err := c.PlanDeploy(t.Context(), "shop", api.PlanRequest{Create: true, Kind: fsm.ArtifactImage, Services: []string{"web"}})
	wantCode(t, err, errs.UpgradePending)
}

func TestPlanListsOnlyChangedVariables(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	g.image(t, c, api.Deploy{Spec: api.Spec{Env: map[string]string{"SAME": "1", "OTHER": "2"}}}, "n1")
	viewer, err := c.CreateToken(t.Context(), api.TokenCreate{Name: "viewer", Role: "viewer"})
	if err != nil {
		t.Fatal(err)
	}
	spec := api.Spec{Env: map[string]string{"SAME": "1", "OTHER": "3"}}
	byFlags := api.PlanRequest{Image: &fsm.Image{Reference: "nginx"}, Spec: spec}
	for name, tt := range map[string]struct {
		token string
		in    api.PlanRequest
		want  []string
	}{
		"flags":        {adminSecret, byFlags, []string{"OTHER"}},
		"project file": {adminSecret, api.PlanRequest{File: &spec}, []string{"OTHER"}},
		"viewer":       {viewer.Secret, byFlags, []string{"OTHER", "SAME"}},
	} {
		plan, err := g.client(t, tt.token, 0).PlanDeployWithValues(t.Context(), "app", tt.in)
		var got []string
		for _, change := range plan.Changes {
			if change.Kind == api.ChangeVariable {
				got = append(got, change.Name)
			}
		}
		if err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%s: the plan changes %q, want %q: %v", name, got, tt.want, err)
		}
	}
}

func TestOnlyDeployersSeePasswordHashes(t *testing.T) {
	g := newGroup(t, 1, nil)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	g.image(t, g.client(t, adminSecret, 0), api.Deploy{Spec: protectedSpec()}, "n1")
	for _, role := range []fsm.UserRole{fsm.Deployer, fsm.Viewer} {
		g.token(t, "of-a-"+string(role), role, "app")
		c := g.client(t, "of-a-"+string(role), 0)
		page, err := c.Deployments(t.Context(), client.Filter{Project: "app"})
		if err != nil || len(page.Items) != 1 {
			t.Fatalf("%+v, %v", page, err)
		}
		one, err := c.Deployment(t.Context(), page.Items[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		for _, users := range []map[string]string{page.Items[0].Spec.Edge.Access.Users, one.Spec.Edge.Access.Users} {
			if hash, listed := users["team"]; !listed || (hash != "") != (role == fsm.Deployer) {
				t.Errorf("a %s sees %q", role, users)
			}
		}
	}
}
