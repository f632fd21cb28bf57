package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi"
	"kontiki/internal/base/testtier"
	"kontiki/internal/monitor"
)

// scrape fetches and parses a node's metrics.
func (g *group) scrape(t testing.TB, node int) map[string]*dto.MetricFamily {
	t.Helper()
	res := g.askNode(t, node, "/metrics")
	if res.StatusCode != http.StatusOK {
		t.Fatal(res.Status)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return families
}

func (g *group) askNode(t testing.TB, node int, path string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, g.replicas[node].url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+adminSecret)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// metric returns the value of a series such as kontiki_nodes{state="ready"}, or the count for a histogram. It returns
// -1 if the series does not exist.
func metric(families map[string]*dto.MetricFamily, series string) float64 {
	name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
	for _, m := range families[name].GetMetric() {
		var have []string
		for _, l := range m.GetLabel() {
			have = append(have, fmt.Sprintf("%s=%q", l.GetName(), l.GetValue()))
		}
		if strings.Join(have, ",") != labels {
			continue
		}
		switch {
		case m.Counter != nil:
			return m.Counter.GetValue()
		case m.Histogram != nil:
			return float64(m.Histogram.GetSampleCount())
		}
		return m.Gauge.GetValue()
	}
	return -1
}

func wantMetrics(t *testing.T, families map[string]*dto.MetricFamily, want map[string]float64) {
	t.Helper()
	for series, value := range want {
		if got := metric(families, series); got != value {
			t.Errorf("%s is %v, want %v", series, got, value)
		}
	}
}

func TestMetricsOfTheLeader(t *testing.T) {
	l := twoNodesReport()
	l.status.Stuck = 1
	m := monitor.NewNodeMetrics()
	m.Pass(30*time.Millisecond, true)
	m.Pass(time.Millisecond, false)
	m.Pass(time.Millisecond, false)
	g := monitored(t, l, func(d *httpapi.Deps) {
		if d.Node.ID() != "n1" {
			return
		}
		d.Metrics = m
		d.Ingress = func() monitor.IngressStats { return monitor.IngressStats{Requests: 10, Unknown: 1, Failures: 2} }
		d.Raft = func() monitor.RaftStats { return monitor.RaftStats{Term: 3, Commit: 20, Applied: 17, Stalled: true} }
	})
	families := g.scrape(t, 0)
	wantMetrics(t, families, map[string]float64{
		`kontiki_raft_leader_known`: 1, `kontiki_raft_is_leader`: 1, `kontiki_raft_term`: 3, `kontiki_raft_lag_entries`: 3, `kontiki_log_stalled`: 1, `kontiki_ready`: 1,
		`kontiki_pass_duration_seconds{kind="full"}`: 1, `kontiki_pass_duration_seconds{kind="changes"}`: 2,
		`kontiki_containers{state="healthy"}`: 1, `kontiki_containers{state="unhealthy"}`: 1, `kontiki_containers{state="stopped"}`: 1, `kontiki_containers{state="other"}`: 1,
		`kontiki_zombies{kind="container"}`: 3, `kontiki_zombies{kind="build"}`: 1, `kontiki_zombies{kind="release"}`: 0,
		`kontiki_deployments_stuck`: 1, `kontiki_last_pass_seconds`: .012, `kontiki_last_pass_errors`: 0,
		`kontiki_node_disk_free_bytes{node="n2"}`: 500 << 30, `kontiki_node_engine_down{node="n1"}`: 0,
		`kontiki_ingress_requests_total`: 10, `kontiki_ingress_failures_total`: 2,
		`kontiki_nodes{state="away"}`: 1, `kontiki_removals_held{node="n1"}`: 0,
		`kontiki_alerts{kind="stuck",severity="warning"}`: 1,
		`kontiki_log_sync_duration_seconds`:               -1, // no observations yet
	})
	m.Sync(time.Millisecond)
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_log_sync_duration_seconds`: 1,
		`kontiki_api_request_duration_seconds{code="200",method="GET",route="/metrics"}`: 1})
	follower := g.scrape(t, 1)
	wantMetrics(t, follower, map[string]float64{`kontiki_raft_is_leader`: 0, `kontiki_zombies{kind="container"}`: -1, `kontiki_ingress_requests_total`: -1,
		`kontiki_pass_duration_seconds{kind="full"}`: 0, `kontiki_deployments_stuck`: -1})
	l.err = errs.New(errs.Unavailable, "no")
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_zombies{kind="container"}`: -1, `kontiki_raft_is_leader`: 1})
}

func TestProjectRequestMetrics(t *testing.T) {
	m := monitor.NewNodeMetrics()
	g := monitored(t, twoNodesReport(), func(d *httpapi.Deps) { d.Metrics = m })
	deploySite(t, g.client(t, adminSecret, 0), "hello", "one")
	for _, status := range []int{200, 204, 503} {
		m.ProjectRequest("hello", status, time.Millisecond)
		m.ProjectRequest("deleted", status, time.Millisecond)
	}
	wantMetrics(t, g.scrape(t, 0), map[string]float64{
		`kontiki_project_requests_total{class="2xx",project="hello"}`: 2, `kontiki_project_requests_total{class="5xx",project="hello"}`: 1,
		`kontiki_project_response_seconds{project="hello"}`:             3,
		`kontiki_project_requests_total{class="2xx",project="deleted"}`: -1, `kontiki_project_response_seconds{project="deleted"}`: -1,
	})
}

// Every node counts events from its first scrape on, and none from before.
func TestMetricsCountWhatHappens(t *testing.T) {
	testtier.Slow(t)
	g := newGroup(t, 2, nil)
	c := g.client(t, adminSecret, 0)
	g.bring(t, deploySite(t, c, "hello", "before").ID)
	for node := range 2 {
		wantMetrics(t, g.scrape(t, node), map[string]float64{`kontiki_deployments_total{outcome="succeeded"}`: 0, `kontiki_deployments_total{outcome="failed"}`: 0,
			`kontiki_deployments{phase="active",status="active"}`: 1, `kontiki_projects{health="healthy"}`: 1})
	}
	g.bring(t, deploySite(t, c, "hello", "won").ID)
	lost := deploySite(t, c, "hello", "lost")
	g.start(t, lost.ID)
	g.must(t, fsm.DeploymentFail{ID: lost.ID, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Code: errs.BuildFailed, Message: "no"}})
	if _, err := c.Cancel(t.Context(), deploySite(t, c, "hello", "cancelled").ID); err != nil {
		t.Fatal(err)
	}
	g.start(t, deploySite(t, c, "hello", "running").ID)
	g.must(t, fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Node: "n1", Digest: "sha256:" + strings.Repeat("a", 64)})
	repair := firstPending(g, "n1", fsm.RepairFetchBlob)
	g.must(t, fsm.RepairReport{ID: repair.ID, Node: "n1", Attempt: 1, Failed: true})
	want := map[string]float64{
		`kontiki_deployments_total{outcome="succeeded"}`: 1, `kontiki_deployments_total{outcome="failed"}`: 1, `kontiki_deployments_total{outcome="cancelled"}`: 1,
		`kontiki_deployments{phase="pulling_source",status="running"}`: 1, `kontiki_deployments{phase="active",status="active"}`: 1,
		`kontiki_deployment_phase_duration_seconds{phase="health_check"}`:   1, // from the successful deployment
		`kontiki_deployment_phase_duration_seconds{phase="pulling_source"}`: 2,
		`kontiki_deployment_phase_duration_seconds{phase="queued"}`:         3,
		`kontiki_repairs_total{kind="fetch_blob",outcome="failed"}`:         1, `kontiki_repairs_total{kind="fetch_blob",outcome="done"}`: 0, `kontiki_repairs_pending{kind="fetch_blob"}`: 1,
	}
	for range 2 { // a second scrape counts nothing twice
		for node := range 2 {
			wantMetrics(t, g.scrape(t, node), want)
		}
	}
	g.must(t, fsm.RepairReport{ID: repair.ID, Node: "n1", Attempt: 2})
	wantMetrics(t, g.scrape(t, 1), map[string]float64{`kontiki_repairs_total{kind="fetch_blob",outcome="failed"}`: 1, `kontiki_repairs_total{kind="fetch_blob",outcome="done"}`: 1,
		`kontiki_repairs_pending{kind="fetch_blob"}`: 0})
}

// An unhealthy project has a series while it is unhealthy, and its container's restarts are counted relative to their
// initial value.
func TestMetricsOfUnhealthyProjects(t *testing.T) {
	g := newGroup(t, 1, nil)
	d := deploySite(t, g.client(t, adminSecret, 0), "hello", "one")
	g.start(t, d.ID)
	for _, p := range working {
		r := fsm.StepReport{Deployment: d.ID, Phase: p, Attempt: 1, Node: "n1"}
		if p == fsm.PhaseHealthCheck {
			r.Instance = &fsm.Instance{Node: "n1", Container: "c1"}
		}
		g.must(t, r)
	}
	note := func(status fsm.HealthStatus, restarts int) {
		g.must(t, fsm.HealthNote{Deployment: d.ID, Status: status, Reason: "it keeps ending", Instances: []fsm.InstanceNote{{Node: "n1", Status: status, Restarts: restarts}}})
	}
	note(fsm.HealthHealthy, 2)
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_container_restarts_total{node="n1"}`: 0, `kontiki_project_ill{health="unhealthy",project="hello"}`: -1})
	note(fsm.HealthUnhealthy, 5)
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_container_restarts_total{node="n1"}`: 3, `kontiki_project_ill{health="unhealthy",project="hello"}`: 1,
		`kontiki_projects{health="unhealthy"}`: 1})
	health, err := g.client(t, adminSecret, 0).MonitoringHealth(t.Context())
	if err != nil || health.Status != api.HealthCritical || health.Alerts[0].Kind != "project_unhealthy" || !strings.Contains(health.Alerts[0].Message, "it keeps ending") {
		t.Errorf("%+v, %v", health, err)
	}
	note(fsm.HealthHealthy, 5)
	wantMetrics(t, g.scrape(t, 0), map[string]float64{`kontiki_container_restarts_total{node="n1"}`: 3, `kontiki_project_ill{health="unhealthy",project="hello"}`: -1})
}

func firstPending(g *group, node string, kind fsm.RepairKind) *fsm.Repair {
	for r := range g.replicas[0].State().PendingRepairs(node) {
		if r.Kind == kind {
			return r
		}
	}
	return nil
}

// A node that is catching up does not count replayed entries as new events.
func TestMetricsCountNothingUntilTheNodeHasCaughtUp(t *testing.T) {
	g := newGroup(t, 2, nil)
	g.replicas[1].notUp.Store(errs.New(errs.Unavailable, "it is catching up"))
	g.replicas[1].hold(true)
	g.scrape(t, 1)
	g.bring(t, deploySite(t, g.client(t, adminSecret, 0), "hello", "past").ID)
	g.replicas[1].hold(false)
	g.scrape(t, 1)
	g.replicas[1].notUp.Store(nil)
	wantMetrics(t, g.scrape(t, 1), map[string]float64{`kontiki_deployments_total{outcome="succeeded"}`: 0, `kontiki_deployments{phase="active",status="active"}`: 1})
}

func TestMetricsRequireAToken(t *testing.T) {
	g := newGroup(t, 1, nil)
	if res := g.ask(t, "GET", "/metrics", "", "Authorization", ""); res.StatusCode != http.StatusUnauthorized {
		t.Error(res.Status)
	}
}

// Unknown routes share one series, whatever their method and path.
func TestMetricsHaveNoSeriesPerPath(t *testing.T) {
	g := newGroup(t, 1, nil)
	for i := range 20 {
		g.ask(t, fmt.Sprintf("M%d", i), fmt.Sprintf("/nothing/%d", i), "")
		g.ask(t, "GET", fmt.Sprintf("/api/projects/p%d", i), "")
	}
	families := g.scrape(t, 0)
	wantMetrics(t, families, map[string]float64{`kontiki_api_request_duration_seconds{code="404",method="GET",route="/api/projects/:project"}`: 20})
	if n := len(families["kontiki_api_request_duration_seconds"].GetMetric()); n > 3 {
		t.Errorf("%d series", n)
	}
}

// BenchmarkScrape is a scrape of the leader of a cluster with 1,000 projects, each with five deployments.
func BenchmarkScrape(b *testing.B) {
	g := monitored(b, &leaderAccount{status: api.LeaderStatus{Leader: "n1"}})
	for p := range 1000 {
		name := fmt.Sprintf("project-%d", p)
		for range 5 {
			id := fsm.NewID()
			g.must(b, fsm.DeploymentCreate{ID: id, Project: name, Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
				Source: fsm.Source{Type: fsm.SourceUpload, Digest: "sha256:" + strings.Repeat("a", 64), Format: "tar.gz", Size: 1}})
			g.bring(b, id)
		}
	}
	for b.Loop() {
		if res := g.askNode(b, 0, "/metrics"); res.StatusCode != http.StatusOK {
			b.Fatal(res.Status)
		}
	}
}
