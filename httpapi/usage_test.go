package httpapi_test

import (
	"context"
	"crypto/sha256"
	"net/http"
	"slices"
	"testing"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
)

// measures configures each node to report one shop container and one blog container, or its error from fails.
func measures(fails map[string]error) func(*httpapi.Deps) {
	half := 0.5
	return func(d *httpapi.Deps) {
		d.Usage = func(_ context.Context, node, project string) (api.Usage, error) {
			if err := fails[node]; err != nil {
				return api.Usage{}, err
			}
			m := api.Measured{Now: &half, Max: &half, Limit: 100, Series: make([]*float64, api.UsageMinutes)}
			out := api.Usage{Nodes: []api.NodeUsage{{Node: node, Cores: 2, CPU: m, Memory: m}}}
			for _, p := range []string{"shop", "blog"} {
				if project == "" || project == p {
					out.Containers = append(out.Containers, api.ContainerUsage{Project: p, Deployment: "D" + p, Node: node, Container: p + node, CPU: m, Memory: m})
				}
			}
			return out, nil
		}
	}
}

// token creates a token with a role for a project.
func (g *group) token(t *testing.T, secret string, role fsm.UserRole, project string) {
	t.Helper()
	hash := sha256.Sum256([]byte(secret))
	g.must(t, fsm.TokenCreate{Token: fsm.Token{ID: fsm.NewID(), Name: secret, Hash: hash[:], Role: fsm.TokenLimited, Grants: []fsm.Grant{{Role: role, Projects: []string{project}}}}})
}

func TestUsageIsFilteredByRole(t *testing.T) {
	g := newGroup(t, 1, measures(nil))
	g.must(t, fsm.ClusterLevel{Level: fsm.Level6}, fsm.ProjectCreate{Name: "shop"}, fsm.ProjectCreate{Name: "blog"})
	g.token(t, "of-the-shop", fsm.Viewer, "shop")
	for _, row := range []struct {
		secret, node, project string
		nodes, containers     []string
		code                  errs.Code
	}{
		{adminSecret, "", "", []string{"n1", "n2"}, []string{"blogn1", "blogn2", "shopn1", "shopn2"}, ""},
		{adminSecret, "n2", "shop", []string{"n2"}, []string{"shopn2"}, ""},
		{adminSecret, "n9", "", nil, nil, errs.NotFound},
		{adminSecret, "", "nothing", nil, nil, errs.NotFound},
		{"of-the-shop", "", "", nil, []string{"shopn1", "shopn2"}, ""},
		{"of-the-shop", "", "shop", nil, []string{"shopn1", "shopn2"}, ""},
		{"of-the-shop", "", "blog", nil, nil, errs.NotFound},
		{"of-nobody", "", "", nil, nil, errs.Unauthorized},
	} {
		got, err := g.client(t, row.secret, 0).Usage(t.Context(), row.node, row.project)
		var nodes, containers []string
		for _, n := range got.Nodes {
			nodes = append(nodes, n.Node)
		}
		for _, c := range got.Containers {
			containers = append(containers, c.Container)
		}
		if errs.CodeOf(err) != row.code || !slices.Equal(nodes, row.nodes) || !slices.Equal(containers, row.containers) {
			t.Errorf("%s asks for node %q and project %q: %v, %v, %v", row.secret, row.node, row.project, nodes, containers, err)
		}
	}
	if res := g.ask(t, http.MethodGet, "/api/monitoring/usage?since=1h", ""); res.StatusCode != http.StatusBadRequest {
		t.Errorf("a parameter that is none: %s", res.Status)
	}
}

func TestUsageOfNodesThatDoNotReport(t *testing.T) {
	testtier.Slow(t)
	for _, row := range []struct {
		err  error
		says string
	}{
		{errs.New(errs.NotFound, "node n2 has no /usage"), "the node's version of Kontiki does not report usage"},
		{errs.New(errs.Unavailable, "node n2 does not answer: dial 10.0.0.2"), "the node is unreachable"},
	} {
		g := newGroup(t, 1, measures(map[string]error{"n2": row.err}))
		got, err := g.client(t, adminSecret, 0).Usage(t.Context(), "", "")
		if err != nil || len(got.Nodes) != 1 || got.Unknown["n2"] != row.says {
			t.Errorf("%+v, %v", got, err)
		}
	}
	if _, err := newGroup(t, 1, nil).client(t, adminSecret, 0).Usage(t.Context(), "", ""); errs.CodeOf(err) != errs.Unavailable {
		t.Errorf("of a node that does not measure: %v", err)
	}
}

func TestMetricsOfUsage(t *testing.T) {
	g := newGroup(t, 1, measures(nil))
	wantMetrics(t, g.scrape(t, 0), map[string]float64{
		`kontiki_node_cpu_ratio{node="n1"}`: 0.005, `kontiki_node_memory_bytes{node="n1"}`: 100, `kontiki_node_memory_used_bytes{node="n1"}`: 0.5,
		`kontiki_container_cpu_cores{deployment="Dshop",node="n1",project="shop"}`:          0.005,
		`kontiki_container_memory_used_bytes{deployment="Dblog",node="n1",project="blog"}`:  0.5,
		`kontiki_container_memory_limit_bytes{deployment="Dblog",node="n1",project="blog"}`: 100,
	})
}
