package dashboard_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/internal/dashboard"
	"kontiki/internal/logs"
	"kontiki/internal/monitor"
	"kontiki/inventory"
)

// cluster is a node's dashboard, backed by the real API and state machine.
type cluster struct {
	*fsmtest.Log
	leaderDown  bool   // the leader does not respond
	n2Responds  bool   // n2 responds with its own log lines
	unreachable string // an unreachable node
	stale       time.Duration
	lines       []logs.NodeLine
	blobs       uploads
	used        map[string]api.Usage    // by node; a missing node reports no usage
	requests    *monitor.TrafficHistory // of n1
	resources   inventory.Belongings
	levels      []api.LogLevel // log levels that were set

	elsewhere map[string][]string // where deployments would be moved
	site      http.Handler
	api       http.Handler
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Log: fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "10.0.0.1:7401", IngressAddr: "10.0.0.1:7480", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "10.0.0.2:7401", IngressAddr: "10.0.0.2:7480", Engine: fsm.EngineDocker})}
	d := httpapi.Deps{Replica: c, Members: c, Logs: c, Node: c, ProjectLogs: c, LogPause: time.Millisecond, Secrets: sealer{}, CheckGit: anyGit}
	d.Monitor, d.Usage = leaderStatus{c}, c.usage
	c.requests, d.Traffic, d.CheckDNS = monitor.NewTrafficHistory(c.State), c.traffic, c.checkDNS
	c.takeUploads(t, &d)
	d.OwnedResources = func(context.Context, string) (string, inventory.Belongings, error) {
		return "unix:///run/docker.sock", c.resources, nil
	}
	d.SetLogLevel = func(_ context.Context, _ string, l api.LogLevel) (api.LogLevel, error) {
		c.levels = append(c.levels, l)
		return l, nil
	}
	d.Elsewhere = func(s *fsm.State, node string, _ map[string]api.NodeSummary) map[string][]string { return c.elsewhere }
	c.api = httpapi.New(d)
	c.site = dashboard.New(c.api)
	return c
}

func (c *cluster) ReadIndex(context.Context) (uint64, error) { return c.Applied(), nil }
func (c *cluster) ID() string                                { return "n1" }
func (c *cluster) Version() string                           { return "v-test" }
func (c *cluster) Ready() error                              { return nil }
func (c *cluster) Serves() error                             { return nil }
func (c *cluster) Leader() (string, time.Duration)           { return "n1", c.stale }

func (c *cluster) Admit(context.Context, api.JoinRequest) (api.JoinAnswer, error) {
	return api.JoinAnswer{}, errors.ErrUnsupported
}
func (c *cluster) CheckRemoval(id string) error {
	if id == c.unreachable {
		return errs.New(errs.QuorumLoss, "without node %q there would be no majority", id)
	}
	return nil
}
func (c *cluster) Hashes(context.Context) (api.Hashes, error) {
	return api.Hashes{}, errors.ErrUnsupported
}

func (c *cluster) peers() []api.Peer {
	var out []api.Peer
	for n := range c.State().Nodes() {
		out = append(out, api.Peer{Node: *n, Role: api.RoleFollower, Reachable: n.ID != c.unreachable})
	}
	out[0].Role = api.RoleLeader
	return out
}

func (c *cluster) Status(context.Context) (api.ClusterStatus, error) {
	return api.ClusterStatus{ID: "c1", Node: "n1", Leader: "n1", Term: 1, Applied: c.Applied(), Peers: c.peers()}, nil
}

func (c *cluster) Logs(context.Context, string) ([]api.LogLine, error) {
	var out []api.LogLine
	for _, l := range c.lines {
		out = append(out, l.LogLine)
	}
	return out, nil
}

func (c *cluster) ReadLogs(_ context.Context, node string, q logs.Query) ([]logs.NodeLine, error) {
	if node != "n1" && !c.n2Responds {
		return nil, errs.New(errs.Unavailable, "node %q does not answer", node)
	}
	var out []logs.NodeLine
	for _, l := range c.lines {
		if l.Node == node && (q.Service == "" || l.Service == q.Service) && l.At >= q.Since && l.Place > q.After[l.Stream] && len(out) < q.Limit {
			out = append(out, l)
		}
	}
	return out, nil
}

func (c *cluster) usage(_ context.Context, node, _ string) (api.Usage, error) {
	found, ok := c.used[node]
	if !ok {
		return found, errs.New(errs.NotFound, "node %q has no /usage", node)
	}
	return found, nil
}

// leaderStatus fakes the leader's status.
type leaderStatus struct{ *cluster }

func (a leaderStatus) Status(context.Context) (api.LeaderStatus, error) {
	if a.leaderDown {
		return api.LeaderStatus{}, errs.New(errs.Unavailable, "node n2 does not answer")
	}
	return api.LeaderStatus{Leader: "n1", Term: 1, Since: fsm.Now(), Pass: api.PassInfo{At: fsm.Now(), Took: 12, Passes: 4}}, nil
}

func (a leaderStatus) Stuck(context.Context) ([]api.StuckDeployment, error) {
	if a.leaderDown {
		return nil, errs.New(errs.Unavailable, "node n2 does not answer")
	}
	return nil, nil
}

func (a leaderStatus) Trigger(_ context.Context, dry bool) (api.Pass, error) {
	return api.Pass{DryRun: dry, Took: 7, Commands: []api.PlannedCommand{{Kind: "repair.order", What: "place shop on n1", Reason: hostile}},
		Reports: map[string]inventory.Report{"n1": {}}, Silent: map[string]string{"n2": "it does not answer"}}, nil
}

// get sends a GET request as a signed-in browser.
func (c *cluster) get(t *testing.T, path string) (*http.Response, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, http.NoBody)
	r.Header.Set("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
	r.AddCookie(c.signIn(t))
	return c.do(t, r)
}

func (c *cluster) do(t *testing.T, r *http.Request) (*http.Response, string) {
	t.Helper()
	w := httptest.NewRecorder()
	c.site.ServeHTTP(w, r)
	body, err := io.ReadAll(w.Result().Body)
	if err != nil {
		t.Fatal(err)
	}
	return w.Result(), string(body)
}

// send submits the sign-in form.
func (c *cluster) send(t *testing.T, token, back string, headers ...string) (*http.Response, string) {
	t.Helper()
	form := url.Values{"token": {token}, "back": {back}}
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "https://kontiki.example.org/sign-in", strings.NewReader(form.Encode()))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	return c.do(t, r)
}

func (c *cluster) signIn(t *testing.T) *http.Cookie {
	t.Helper()
	res, _ := c.send(t, fsmtest.Secret, "/")
	if len(res.Cookies()) != 1 {
		t.Fatalf("signing in gave the status %d and the cookies %v", res.StatusCode, res.Cookies())
	}
	return res.Cookies()[0]
}
