package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/httpapi"
	"kontiki/inventory"
)

// leaderAccount is a fake leader that returns configured values.
type leaderAccount struct {
	status api.LeaderStatus
	stuck  []api.StuckDeployment
	err    error
	dry    []bool // the dry-run flag of each requested pass
}

func (l *leaderAccount) Status(context.Context) (api.LeaderStatus, error) { return l.status, l.err }
func (l *leaderAccount) Stuck(context.Context) ([]api.StuckDeployment, error) {
	return l.stuck, l.err
}

func (l *leaderAccount) Trigger(_ context.Context, dry bool) (api.Pass, error) {
	l.dry = append(l.dry, dry)
	return api.Pass{DryRun: dry, Took: 7, Commands: []api.PlannedCommand{{Kind: "repair.order", What: "place hello on n1"}}}, l.err
}

// twoNodesReport is a leader to which n1 and n2 have reported.
func twoNodesReport() *leaderAccount {
	container := func(state string, health fsm.HealthStatus, restarts int) inventory.Holding {
		return inventory.Holding{Container: &inventory.Container{State: state, Health: health, Restarts: restarts}}
	}
	one := inventory.Report{Disk: inventory.Disk{Free: 500 << 30, Total: 1000 << 30},
		Holdings: []inventory.Holding{container("running", fsm.HealthHealthy, 2), container("running", fsm.HealthUnhealthy, 1), {Project: "a-site"}},
		Zombies:  []inventory.Zombie{{Kind: inventory.ZombieContainer}, {Kind: inventory.ZombieContainer}, {Kind: inventory.ZombieBuild}}}
	two := inventory.Report{Disk: inventory.Disk{Free: 500 << 30, Total: 1000 << 30},
		Holdings: []inventory.Holding{container("exited", fsm.HealthUnhealthy, 0), container("running", fsm.HealthStarting, 0)},
		Zombies:  []inventory.Zombie{{Kind: inventory.ZombieContainer}}}
	return &leaderAccount{status: api.LeaderStatus{Leader: "n1", Term: 3, Pass: api.PassInfo{At: 1_700_000_000_000, Took: 12, Passes: 4},
		Nodes: map[string]api.NodeSummary{"n1": api.Summarise(one), "n2": api.Summarise(two)}}}
}

func monitored(t testing.TB, l *leaderAccount, more ...func(*httpapi.Deps)) *group {
	return newGroup(t, 2, func(d *httpapi.Deps) {
		d.Monitor = l
		for _, change := range more {
			change(d)
		}
	})
}

func TestHealthIsOneWordWithReasons(t *testing.T) {
	l := twoNodesReport()
	g := monitored(t, l)
	c := g.client(t, adminSecret, 1)
	healthy, err := c.MonitoringHealth(t.Context())
	if err != nil || healthy.Status != api.HealthOK || len(healthy.Alerts) != 0 || healthy.Leader != "n1" || healthy.Pass.Passes != 4 || healthy.Unknown != "" {
		t.Fatalf("%+v, %v", healthy, err)
	}
	l.status.Stuck, l.stuck = 1, []api.StuckDeployment{{Deployment: "D1", Project: "hello", Phase: fsm.PhaseBuilding, Idle: 400_000}}
	degraded, err := c.MonitoringHealth(t.Context())
	if err != nil || degraded.Status != api.HealthDegraded || len(degraded.Alerts) != 1 || degraded.Alerts[0].Kind != "stuck" || degraded.Alerts[0].Object != "D1" || degraded.Alerts[0].Hint == "" {
		t.Fatalf("%+v, %v", degraded, err)
	}
	full := l.status.Nodes["n1"]
	full.Disk.Free, full.Engine = 1<<20, "no answer in 5 s"
	l.status.Nodes["n1"] = full
	for query, status := range map[string]int{"": http.StatusOK, "?strict=true": http.StatusServiceUnavailable, "?strict=false": http.StatusOK} {
		var got api.MonitoringHealth
		res := g.ask(t, "GET", "/api/monitoring/health"+query, "")
		if err := json.Unmarshal([]byte(read(t, res)), &got); err != nil {
			t.Fatal(err)
		}
		if res.StatusCode != status || got.Status != api.HealthCritical || len(got.Alerts) != 3 || got.Alerts[0].Kind != "disk_low" || got.Nodes[0].Health.Status != fsm.HealthUnknown && got.Nodes[0].Health.Status != fsm.HealthDegraded {
			t.Errorf("%s: %s, %+v", query, res.Status, got)
		}
	}
}

func TestHealthReportsAnUnreachableLeader(t *testing.T) {
	l := twoNodesReport()
	l.err = errs.New(errs.Unavailable, "n1 does not answer")
	c := monitored(t, l).client(t, adminSecret, 1)
	got, err := c.MonitoringHealth(t.Context())
	if err != nil || got.Status != api.HealthDegraded || got.Pass != nil || got.Unknown != "n1 does not answer" || got.Alerts[0].Kind != "leader_silent" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestStats(t *testing.T) {
	l := twoNodesReport()
	l.status.Stuck, l.status.Silent = 2, map[string]string{"n3": "it did not answer"}
	g := monitored(t, l)
	c := g.client(t, adminSecret, 1)
	won := deploySite(t, c, "hello", "one")
	g.bring(t, won.ID)
	lost := deploySite(t, c, "hello", "two")
	g.start(t, lost.ID)
	g.must(t, fsm.DeploymentFail{ID: lost.ID, Phase: fsm.PhasePullingSource, Failure: fsm.Failure{Code: errs.BuildFailed, Message: "no"}})
	if _, err := c.Cancel(t.Context(), deploySite(t, c, "hello", "three").ID); err != nil {
		t.Fatal(err)
	}
	deploySite(t, c, "hello", "four")
	got, err := c.Stats(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := api.ContainerStats{Total: 4, Healthy: 1, Unhealthy: 1, Stopped: 1, Restarts: 3}
	if diff := cmp.Diff(&want, got.Containers); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(map[string]int{"container": 3, "build": 1}, got.Zombies); diff != "" {
		t.Error(diff)
	}
	d := got.Deployments
	if *d.Stuck != 2 || d.ByStatus[fsm.StatusActive] != 1 || d.ByStatus[fsm.StatusFailed] != 1 || d.ByStatus[fsm.StatusCancelled] != 1 || d.ByPhase[fsm.PhaseQueued] != 1 || d.ByPhase[fsm.PhaseFailed] != 2 {
		t.Errorf("%+v", d)
	}
	if d.LastHour.Succeeded != 1 || d.LastHour.Failed != 1 || d.LastHour.SuccessRate != 0.5 || d.LastHour != d.LastDay {
		t.Errorf("%+v", d.LastHour)
	}
	if got.Leader != "n1" || got.Term != 1 || got.Projects[fsm.HealthHealthy] != 1 || got.Pass.Took != 12 || got.Silent["n3"] == "" || got.Unknown != "" {
		t.Errorf("%+v", got)
	}
}

// If the leader is unreachable, values that only it knows are null instead of 0. Values from the state are still
// returned.
func TestStatsWithoutTheLeader(t *testing.T) {
	l := twoNodesReport()
	l.err = errs.New(errs.NoLeader, "there is no leader")
	g := monitored(t, l)
	deploySite(t, g.client(t, adminSecret, 0), "hello", "one")
	body := read(t, g.ask(t, "GET", "/api/monitoring/stats", ""))
	for _, want := range []string{`"containers":null`, `"zombies":null`, `"pass":null`, `"stuck":null`, `"unknown":"there is no leader"`, `"queued":1`} {
		if !strings.Contains(body, want) {
			t.Errorf("%s is not in %s", want, body)
		}
	}
}

func TestPassesAreTriggered(t *testing.T) {
	l := twoNodesReport()
	c := monitored(t, l).client(t, adminSecret, 1)
	for _, dry := range []bool{true, false} {
		pass, err := c.Reconcile(t.Context(), dry)
		if err != nil || pass.DryRun != dry || len(pass.Commands) != 1 {
			t.Errorf("dry %v: %+v, %v", dry, pass, err)
		}
	}
	if diff := cmp.Diff([]bool{true, false}, l.dry); diff != "" {
		t.Error(diff)
	}
	l.stuck = []api.StuckDeployment{{Deployment: "D1", Idle: 1}, {Deployment: "D2", Idle: 2}}
	if stuck, err := c.Stuck(t.Context()); err != nil || len(stuck) != 2 || stuck[0].Deployment != "D2" {
		t.Errorf("%+v, %v", stuck, err)
	}
	l.err = errs.New(errs.Conflict, "it failed")
	if _, err := c.Reconcile(t.Context(), false); errs.CodeOf(err) != errs.Conflict {
		t.Error(err)
	}
	if _, err := c.Stuck(t.Context()); errs.CodeOf(err) != errs.Conflict {
		t.Error(err)
	}
}

func TestLogLevelsAreSetOnTheNodeNamed(t *testing.T) {
	var node string
	set := func(_ context.Context, n string, l api.LogLevel) (api.LogLevel, error) { node = n; return l, nil }
	g := monitored(t, twoNodesReport(), func(d *httpapi.Deps) { d.SetLogLevel = set })
	c := g.client(t, adminSecret, 0)
	now, err := c.SetLogLevel(t.Context(), "n2", api.LogLevel{Level: "debug", For: 600_000})
	if err != nil || now != (api.LogLevel{Level: "debug", For: 600_000}) || node != "n2" {
		t.Errorf("%+v on %s, %v", now, node, err)
	}
	if log := g.replicas[0].logs.String(); !strings.Contains(log, "log level set") || !strings.Contains(log, "actor=admin") {
		t.Error("nobody is told")
	}
	for field, bad := range map[string]api.LogLevel{"level": {Level: "loud"}, "for": {Level: "info", For: -1}} {
		_, err := c.SetLogLevel(t.Context(), "n2", bad)
		if e := errs.From(err); e.Code != errs.Invalid || e.Field != field {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	_, err = c.SetLogLevel(t.Context(), "n9", api.LogLevel{Level: "info"})
	wantCode(t, err, errs.NotFound)
}

func TestDrainsArePlannedAndOrdered(t *testing.T) {
	elsewhere := func(s *fsm.State, node string, known map[string]api.NodeSummary) map[string][]string {
		out := map[string][]string{}
		for d := range s.DeploymentsIn(fsm.StatusActive) {
			out[d.ID] = []string{fmt.Sprintf("not-%s-%s-%d", node, d.Project, known["n1"].Disk.Total>>30)}
		}
		return out
	}
	g := monitored(t, twoNodesReport(), func(d *httpapi.Deps) { d.Elsewhere = elsewhere })
	c := g.client(t, adminSecret, 1)
	g.bring(t, deploySite(t, c, "hello", "one").ID)
	plan, err := c.DrainPlan(t.Context(), "n1")
	if err != nil || len(plan.Moves) != 1 || plan.Moves[0].Project != "hello" || len(plan.Moves[0].Stay) != 0 || plan.Moves[0].To[0] != "not-n1-hello-1000" {
		t.Errorf("%+v, %v", plan, err)
	}
	if plan, err := c.DrainPlan(t.Context(), "n2"); err != nil || len(plan.Moves) != 0 || plan.Moves == nil {
		t.Errorf("%+v, %v", plan, err)
	}
	_, err = c.Drain(t.Context(), "n1")
	wantCode(t, err, errs.Conflict) // no other node is ready
	g.must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	if n, err := c.Drain(t.Context(), "n1"); err != nil || n.Shown() != fsm.NodeDraining {
		t.Errorf("%+v, %v", n, err)
	}
	if plan, err := c.DrainPlan(t.Context(), "n1"); err != nil || plan.State != fsm.NodeDraining || plan.Drain != fsm.NodeDraining {
		t.Errorf("%+v, %v", plan, err)
	}
	wantMetrics(t, g.scrape(t, 1), map[string]float64{`kontiki_nodes{state="draining"}`: 1, `kontiki_nodes{state="ready"}`: 1})
	if health, err := c.MonitoringHealth(t.Context()); err != nil || health.Status != api.HealthOK {
		t.Errorf("%+v, %v", health, err)
	}
	if n, err := c.Undrain(t.Context(), "n1"); err != nil || n.Shown() != fsm.NodeReady {
		t.Errorf("%+v, %v", n, err)
	}
	_, err = c.DrainPlan(t.Context(), "n9")
	wantCode(t, err, errs.NotFound)
	peers, err := c.Peers(t.Context())
	if err != nil || peers.Items[0].Serves != 1 || peers.Items[0].Disk.Total != 1000<<30 || peers.Items[0].Containers.Total != 2 {
		t.Errorf("%+v, %v", peers, err)
	}
}

func TestMissingLeaderStatusIsReported(t *testing.T) {
	g := newGroup(t, 1, nil)
	for _, ask := range [][3]string{{"POST", "/api/monitoring/reconcile/trigger", ""}, {"GET", "/api/monitoring/deployments/stuck", ""}, {"PUT", "/api/nodes/n1/log-level", `{"level":"info"}`}} {
		if res := g.ask(t, ask[0], ask[1], ask[2]); res.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("%s %s: %s", ask[0], ask[1], res.Status)
		}
	}
	if res := g.ask(t, "GET", "/api/monitoring/stats", ""); res.StatusCode != http.StatusOK {
		t.Error(res.Status)
	}
}

func TestRepairsAreChosen(t *testing.T) {
	g := newGroup(t, 1, nil)
	c := g.client(t, adminSecret, 0)
	id := fsm.NewID()
	for _, o := range []fsm.RepairOrder{{Repair: fsm.RepairPlace, Node: "n1", Project: "a", Deployment: id}, {Repair: fsm.RepairPlace, Node: "n2", Project: "b", Deployment: id},
		{Repair: fsm.RepairCleanup, Node: "n1", Project: "a", Deployment: id}} {
		g.must(t, o)
	}
	for name, tt := range map[string]struct {
		filter client.RepairFilter
		want   int
	}{"all": {client.RepairFilter{}, 3}, "project": {client.RepairFilter{Project: "a"}, 2}, "kind": {client.RepairFilter{Kind: fsm.RepairPlace}, 2},
		"both": {client.RepairFilter{Kind: fsm.RepairPlace, Project: "a", Since: "1h"}, 1}, "node": {client.RepairFilter{Node: "n2"}, 1}} {
		if got, err := c.Repairs(t.Context(), tt.filter); err != nil || len(got.Items) != tt.want {
			t.Errorf("%s: %d, %v", name, len(got.Items), err)
		}
	}
	var done *fsm.Repair
	for r := range g.replicas[0].State().PendingRepairs("n2") {
		done = r
	}
	g.must(t, fsm.RepairReport{ID: done.ID, Node: "n2", Attempt: 1})
	later := time.Now().Add(time.Hour).Format(time.RFC3339)
	if got, err := c.Repairs(t.Context(), client.RepairFilter{Since: later}); err != nil || len(got.Items) != 2 {
		t.Errorf("open ones are left out, or finished ones are not: %d, %v", len(got.Items), err)
	}
	_, err := c.Repairs(t.Context(), client.RepairFilter{Kind: "mend"})
	wantCode(t, err, errs.Invalid)
}

func TestProfilesComeFromTheNodeNamed(t *testing.T) {
	record := func(_ context.Context, node, kind string, d time.Duration) ([]byte, error) {
		return fmt.Append(nil, node, " ", kind, " ", d), nil
	}
	c := monitored(t, twoNodesReport(), func(d *httpapi.Deps) { d.Profile = record }).client(t, adminSecret, 0)
	if got, err := c.Profile(t.Context(), "n2", "", 3*time.Second); string(got) != "n2 cpu 3s" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	_, err := c.Profile(t.Context(), "n2", "cmdline", time.Second)
	wantCode(t, err, errs.Invalid)
	_, err = c.Profile(t.Context(), "n2", "cpu", time.Hour)
	wantCode(t, err, errs.Invalid)
	_, err = c.Profile(t.Context(), "n9", "heap", time.Second)
	wantCode(t, err, errs.NotFound)
}

func TestDrainPlanListsJobs(t *testing.T) {
	g := monitored(t, twoNodesReport())
	g.must(t, fsm.ClusterLevel{Level: fsm.Level9})
	g.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), fsmtest.Service("web", "v1"), fsmtest.Job("report", "dumps"))
	g.StartRun(t, "shop", "report")
	plan, err := g.client(t, adminSecret, 0).DrainPlan(t.Context(), "n1")
	var pinned []string
	for _, m := range plan.Moves {
		if m.Volumes {
			pinned = append(pinned, m.Service)
		}
	}
	if err != nil || len(plan.Moves) != 2 || !cmp.Equal(pinned, []string{"report"}) || !cmp.Equal(plan.Jobs, []string{"shop/report"}) {
		t.Errorf("%+v, %v", plan, err)
	}
}
