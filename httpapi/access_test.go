package httpapi_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
)

// current is newGroup at the newest level, as new clusters are.
func current(t testing.TB, n int, change func(*httpapi.Deps)) *group {
	t.Helper()
	g := newGroup(t, n, change)
	g.must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	return g
}

// limited creates a token with the grants and returns its secret.
func (g *group) limited(t testing.TB, name string, grants ...fsm.Grant) string {
	t.Helper()
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: name, Hash: hashOf("kt_" + name), Role: fsm.TokenLimited, Grants: grants}})
	return "kt_" + name
}

func in(role fsm.UserRole, projects ...string) fsm.Grant {
	return fsm.Grant{Role: role, Projects: projects}
}

// Every route is requested with every role, granted for the cluster, for the route's project and for another project.
func TestEveryRouteByEveryRole(t *testing.T) {
	g := current(t, 1, nil)
	admin := g.client(t, adminSecret, 0)
	d := deploySite(t, admin, "shop", "one")
	deploySite(t, admin, "other", "two")
	var callers []struct {
		secret string
		grant  fsm.Grant
	}
	for _, role := range fsm.UserRoles {
		for at, projects := range map[string][]string{"cluster": nil, "shop": {"shop"}, "other": {"other"}} {
			grant := in(role, projects...)
			callers = append(callers, struct {
				secret string
				grant  fsm.Grant
			}{g.limited(t, string(role)+"-"+at, grant), grant})
		}
	}
	// The cluster rejects writes, so authorized requests have no effect.
	g.down.Store(errs.New(errs.NoLeader, "no leader, for the test"))
	asked := 0
	for _, at := range slices.Sorted(maps.Keys(api.Rules)) {
		rule := api.Rules[at]
		method, path, _ := strings.Cut(at, " ")
		id := "n2"
		if strings.HasPrefix(path, "/api/deployments/") {
			id = d.ID
		}
		path = strings.NewReplacer(":project", "shop", ":id", id, ":name", "shop.example.org").Replace(path)
		for _, c := range callers {
			res := g.ask(t, method, path, "", "Authorization", "Bearer "+c.secret, "Accept", "")
			code := codeOf(t, res)
			has, mine := c.grant.Role, len(c.grant.Projects) == 0 || c.grant.Projects[0] == "shop"
			want := errs.Code("")
			switch {
			case rule.Of == api.OfCluster && len(c.grant.Projects) > 0, !has.Covers(rule.Role):
				want = errs.Forbidden
			}
			if rule.Of == api.OfProject && !mine {
				want = errs.NotFound
			}
			asked++
			switch {
			case want != "" && code != want:
				t.Errorf("%s by %s for %v: %q, want %q", at, has, c.grant.Projects, code, want)
			case want == "" && (code == errs.Forbidden || code == errs.Unauthorized):
				t.Errorf("%s by %s for %v: %q, though the rule allows it", at, has, c.grant.Projects, code)
			}
			_ = res.Body.Close()
		}
	}
	if asked < 12*60 {
		t.Errorf("only %d requests were made", asked)
	}
}

// Even the highest role is denied with a token that has another scope, or that is expired or revoked.
func TestEveryRouteByLimitedTokens(t *testing.T) {
	testtier.Slow(t)
	g := current(t, 1, nil)
	d := deploySite(t, g.client(t, adminSecret, 0), "shop", "one")
	tokens := map[string]fsm.Token{"expired": {ExpiresAt: fsm.Now() - 1000}, "revoked": {}}
	for action := range api.Actions {
		tokens[action] = fsm.Token{Actions: []string{action}}
	}
	for name, tok := range tokens {
		tok.ID, tok.Name, tok.Hash, tok.Role, tok.Grants = fsm.NewID(), name, hashOf("kt_"+name), fsm.TokenLimited, []fsm.Grant{in(fsm.Admin)}
		create := fsm.NewCommand(fsm.TokenCreate{Token: tok}, "test")
		if name == "expired" {
			create.Time = tok.ExpiresAt - 1
		}
		if r, err := g.replicas[0].Propose(t.Context(), create); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
		if name == "revoked" {
			g.must(t, fsm.TokenRevoke{ID: tok.ID})
		}
	}
	g.down.Store(errs.New(errs.NoLeader, "no leader, for the test"))
	for _, at := range slices.Sorted(maps.Keys(api.Rules)) {
		method, path, _ := strings.Cut(at, " ")
		path = strings.NewReplacer(":project", "shop", ":id", d.ID, ":name", "shop.example.org").Replace(path)
		for name := range tokens {
			res := g.ask(t, method, path, "", "Authorization", "Bearer kt_"+name, "Accept", "")
			code, refused := codeOf(t, res), errs.Forbidden
			if name == "expired" || name == "revoked" {
				refused = errs.Unauthorized
			}
			if good := api.Rules[at].Action == name; good == (code == refused) {
				t.Errorf("%s with the token %s: %q", at, name, code)
			}
			_ = res.Body.Close()
		}
	}
}

// codeOf returns a response's error code. On success it returns "" without reading the body, which may be a stream.
func codeOf(t testing.TB, res *http.Response) errs.Code {
	t.Helper()
	if res.StatusCode < 300 {
		return ""
	}
	var body api.ErrorBody
	if err := json.NewDecoder(res.Body).Decode(&body); err != nil {
		t.Fatal(err)
	}
	return body.Error.Code
}

// A caller with a role for one project sees nothing of other projects in any response.
func TestNothingOfOtherProjectsIsShown(t *testing.T) {
	m, l := &memory{has: map[string]fsm.Deployment{}}, twoNodesReport()
	g := current(t, 1, func(d *httpapi.Deps) { d.Mirror, d.Monitor = m, l })
	admin := g.client(t, adminSecret, 0)
	mine, theirs := deploySite(t, admin, "shop", "one"), deploySite(t, admin, "hidden", "two")
	g.bring(t, theirs.ID)
	g.bring(t, mine.ID)
	for _, name := range []string{"shop", "hidden"} {
		g.must(t, fsm.ProjectUpdate{Name: name, Domains: &[]string{name + ".example.org"}})
	}
	g.must(t, fsm.HealthNote{Deployment: theirs.ID, Status: fsm.HealthUnhealthy, Reason: "it is ill", Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthUnhealthy}}},
		fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "hidden", Deployment: theirs.ID, Reason: "for the test"})
	m.look(g)
	l.status.Stuck, l.stuck = 1, []api.StuckDeployment{{Deployment: theirs.ID, Project: "hidden", Nodes: []string{}}}
	secret := g.limited(t, "mine", in(fsm.Admin, "shop"))
	ask := func(path string) string {
		return read(t, g.ask(t, http.MethodGet, path, "", "Authorization", "Bearer "+secret))
	}
	for _, path := range []string{"/api/projects", "/api/deployments", "/api/deployments?status=active", "/api/repairs", "/api/certificates", "/api/monitoring/health",
		"/api/monitoring/stats", "/api/monitoring/deployments/stuck", "/api/cluster", "/api/cluster/peers", "/api/cluster/settings", "/api/audit", "/api/audit?format=csv", "/api/tokens", "/api/me"} {
		if got := ask(path); strings.Contains(got, "hidden") || strings.Contains(got, theirs.ID) || strings.Contains(got, `"error"`) {
			t.Errorf("%s answers\n%s", path, got)
		}
	}
	for _, path := range []string{"/api/projects", "/api/deployments", "/api/certificates", "/api/audit"} {
		if got := ask(path); !strings.Contains(got, "shop") {
			t.Errorf("%s answers, without the caller's own,\n%s", path, got)
		}
	}
	for _, path := range []string{"/api/projects/hidden", "/api/deployments/" + theirs.ID, "/api/deployments/" + theirs.ID + "/logs", "/api/deployments?project=hidden",
		"/api/certificates/hidden.example.org", "/api/certificates/hidden.kontiki.localhost"} {
		none := strings.NewReplacer("hidden", "nobody", theirs.ID, fsm.NewID()).Replace(path)
		got, other := ask(path), ask(none)
		got, other = strings.ReplaceAll(got, "hidden", "X"), strings.ReplaceAll(other, "nobody", "X")
		if !strings.Contains(got, `"not_found"`) || len(got) != len(other) {
			t.Errorf("%s answers %s\nand %s answers %s", path, got, none, other)
		}
	}
}

func TestFilteredListsAreComplete(t *testing.T) {
	g := current(t, 1, nil)
	admin := g.client(t, adminSecret, 0)
	var want []string
	for i := range 9 {
		name := "p" + string(rune('0'+i))
		d := deploySite(t, admin, name, "one")
		if i%3 == 0 {
			want = append(want, d.ID)
		}
	}
	c := g.client(t, g.limited(t, "some", in(fsm.Viewer, "p0", "p3", "p6")), 0)
	projects := walk(t, "projects", func(l client.List) (api.Page[fsm.Project], error) { return c.Projects(t.Context(), l) }, func(p fsm.Project) string { return p.Name })
	if !slices.Equal(projects, []string{"p0", "p3", "p6"}) {
		t.Errorf("the projects are %v", projects)
	}
	deployments := walk(t, "deployments", func(l client.List) (api.Page[fsm.Deployment], error) {
		return c.Deployments(t.Context(), client.Filter{List: l})
	}, func(d fsm.Deployment) string { return d.ID })
	slices.Reverse(want)
	if !slices.Equal(deployments, want) {
		t.Errorf("the deployments are %v, want %v", deployments, want)
	}
}

// Project permissions also apply to deployments that exist only in the mirror.
func TestPastDeploymentsAreFilteredByRole(t *testing.T) {
	m := &memory{has: map[string]fsm.Deployment{}}
	g := current(t, 1, func(d *httpapi.Deps) { d.Mirror = m })
	admin := g.client(t, adminSecret, 0)
	first := deploySite(t, admin, "shop", "one")
	past := fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 7, Indexes: first.Indexes}
	namesake := fsm.Deployment{ID: fsm.NewID(), Project: "shop", Number: 7} // of a deleted project
	m.has[past.ID], m.has[namesake.ID] = past, namesake
	viewer := g.client(t, g.limited(t, "mine", in(fsm.Viewer, "shop")), 0)
	if d, err := viewer.Deployment(t.Context(), past.ID); err != nil || d.Number != 7 {
		t.Errorf("its own viewer gets %+v, %v", d, err)
	}
	_, err := g.client(t, g.limited(t, "other", in(fsm.Admin, "other")), 0).Deployment(t.Context(), past.ID)
	wantCode(t, err, errs.NotFound)
	_, err = viewer.Deployment(t.Context(), namesake.ID)
	wantCode(t, err, errs.NotFound)
	if _, err := admin.Deployment(t.Context(), namesake.ID); err != nil {
		t.Error(err)
	}
}

// A stream shows only the events that the caller may see.
func TestEventStreamIsFilteredByRole(t *testing.T) {
	g := current(t, 1, nil)
	admin := g.client(t, adminSecret, 0)
	res := g.ask(t, http.MethodGet, "/api/events", "", "Authorization", "Bearer "+g.limited(t, "mine", in(fsm.Viewer, "shop")))
	deploySite(t, admin, "hidden", "one")
	d := deploySite(t, admin, "shop", "two")
	var got strings.Builder
	b := make([]byte, 4096)
	for !strings.Contains(got.String(), d.ID) {
		n, err := res.Body.Read(b)
		got.Write(b[:n])
		if err != nil {
			t.Fatalf("%v after\n%s", err, got.String())
		}
	}
	if strings.Contains(got.String(), "hidden") {
		t.Errorf("the stream has\n%s", got.String())
	}
}

func TestCreatingAProjectRequiresARole(t *testing.T) {
	g := current(t, 1, nil)
	c := g.client(t, g.limited(t, "ci", in(fsm.Deployer, "shop")), 0)
	_, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "other"})
	wantCode(t, err, errs.Forbidden)
	if _, err := c.CreateProject(t.Context(), api.ProjectCreate{Name: "shop"}); err != nil {
		t.Error(err)
	}
	wantCode(t, c.DeleteProject(t.Context(), "shop"), errs.Forbidden)
}

func TestCertificatesRequireTheHostsOperator(t *testing.T) {
	g := current(t, 1, nil)
	g.must(t, fsm.ProjectCreate{Name: "shop", Domains: []string{"shop.example.org"}}, fsm.ProjectCreate{Name: "other", Domains: []string{"other.example.org"}})
	for _, tt := range []struct {
		role fsm.UserRole
		host string
		want errs.Code
	}{
		{fsm.Operator, "shop.example.org", errs.Invalid}, // the body contains no certificate
		{fsm.Operator, "shop.kontiki.localhost", errs.Invalid},
		{fsm.Operator, "other.example.org", errs.NotFound},
		{fsm.Operator, "free.example.org", errs.NotFound},
	} {
		secret := g.limited(t, "c"+strings.ReplaceAll(tt.host, ".", "-"), in(tt.role, "shop"))
		if got := codeOf(t, g.ask(t, http.MethodPut, "/api/certificates/"+tt.host, "{}", "Authorization", "Bearer "+secret)); got != tt.want {
			t.Errorf("%s by %s of shop: %s, want %s", tt.host, tt.role, got, tt.want)
		}
	}
}
