package monitor

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// protected returns a cluster whose database has its primary on n1, and standbys on n2 and n3.
func protected(t *testing.T) *fsmtest.Replicated {
	c := fsmtest.NewReplicated(t, 4)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	c.Protect("n2", "n3")
	return c
}

// observed returns a view in which the leader has seen that database healthy, and then changed by change.
func observed(c *fsmtest.Replicated, change func(*api.Replication)) View {
	r := api.Replication{Project: "shop", Service: "db", Phase: fsm.GroupServing, Primary: "n1", Synchronous: true, Writable: true, Protected: true}
	for i, m := range c.Group().Members {
		if r.Members = append(r.Members, api.ReplicationMember{Name: m.Name, Node: m.Node, State: m.State, Responds: true, Ready: true}); i > 0 {
			r.Members[i].Lag = new(uint64(i))
		}
	}
	if change != nil {
		change(&r)
	}
	return View{State: c.State(), Leader: &api.LeaderStatus{Replication: []api.Replication{r}}}
}

func silence(r *api.Replication, members ...int) {
	for _, i := range members {
		m := &r.Members[i]
		r.Protected, m.Responds, m.Ready, m.Lag, m.Activity = false, false, false, nil, "not responding"
	}
}

func wantReplicationAlert(t *testing.T, o View, kind, text string) {
	t.Helper()
	var kinds, texts string
	for _, a := range o.replicationAlerts() {
		kinds, texts = kinds+a.Kind, texts+a.Message
	}
	if kinds != kind || !regexp.MustCompile(text).MatchString(texts) {
		t.Errorf("got %q (%s), want %q (%s)", kinds, texts, kind, text)
	}
}

func TestReplicationAlertsResolveOnlyAfterAnObservation(t *testing.T) {
	c := protected(t)
	wantReplicationAlert(t, observed(c, nil), "", "")
	for _, tt := range []struct {
		kind, text string
		change     func(*api.Replication)
	}{
		{api.AlertDatabaseUnavailable, "shop/db has no primary: member m1 on n1: not responding", func(r *api.Replication) { silence(r, 0, 1); r.Primary, r.Writable = "", false }},
		{api.AlertDatabaseUnavailable, "does not accept writes: member m2 .* member m3", func(r *api.Replication) { silence(r, 1, 2); r.Writable = false }},
		{api.AlertDatabaseUnprotected, "member m3 on n3: not responding", func(r *api.Replication) { silence(r, 2) }},
		{api.AlertDatabaseUnprotected, "2 of 3 members", func(r *api.Replication) { r.Members, r.Protected = r.Members[:2], false }},
		{api.AlertDatabaseUnprotected, "m2 on n2: catching up", func(r *api.Replication) {
			r.Members[1].State, r.Members[1].Lag, r.Protected = fsm.MemberJoining, new(uint64(1<<30)), false
		}},
		{api.AlertDatabaseLagging, "m2 on n2: 1.* of WAL", func(r *api.Replication) { r.Members[1].Lag = new(uint64(1 << 30)) }},
		{api.AlertDatabaseMember, "m3 on n3: no space", func(r *api.Replication) { r.Members[2].Problem = "no space" }},
	} {
		wantReplicationAlert(t, observed(c, tt.change), tt.kind, tt.text)
		a := &fsm.Alert{Kind: tt.kind, Object: "shop/db"}
		newLeader := View{State: c.State(), Leader: &api.LeaderStatus{}}
		blind := observed(c, func(r *api.Replication) { silence(r, 0, 1, 2); r.Writable = false })
		if newLeader.canResolve(a, time.Hour) || blind.canResolve(a, time.Hour) || !observed(c, nil).canResolve(a, 0) {
			t.Errorf("%s must be resolved if and only if the members have recovered", tt.kind)
		}
	}

	c.Must(t, fsm.ProjectStop{Project: "shop"})
	stopped := observed(c, func(r *api.Replication) { silence(r, 0, 1, 2); r.Writable = false })
	if wantReplicationAlert(t, stopped, "", ""); !stopped.canResolve(&fsm.Alert{Kind: api.AlertDatabaseUnavailable, Object: "shop/db"}, 0) {
		t.Error("the alert of a stopped database stays open")
	}
}

func TestOnlyAFailureIsReportedAsADatabaseFailover(t *testing.T) {
	c := protected(t)
	want := func(after fsm.Time, kind, text string) {
		t.Helper()
		wantReplicationAlert(t, View{State: c.State(), Now: c.State().LogTime + after}, kind, text)
	}
	c.Must(t, fsm.DatabaseSwitchover{Group: c.Group().Ref(), Reason: "requested"})
	c.Fence()
	c.Promote("n2")
	want(0, "", "")

	c.Fence()
	want(0, "", "")
	c.Promote("n3")
	want(0, api.AlertDatabaseFailedOver, "from node n2 to node n3 at .* UTC, with every acknowledged commit: the standbys cannot reach")
	want(databaseFailedOverFor, "", "")

	c.Must(t, fsm.DatabaseJoin{Group: c.Group().Ref(), Replaces: "m1", Node: "n4"})
	c.Promote("n3")
	want(0, api.AlertDatabaseFailedOver, "from node n2 to node n3")

	c.Fence()
	c.Must(t, fsm.DatabaseAcceptLoss{Group: c.Group().Ref(), Member: "m2"})
	c.Promote("n2")
	want(0, api.AlertDatabaseFailedOver, "from node n3 to node n2 at .* UTC, and acknowledged commits may have been lost: an operator accepted the loss")
}

func TestAStandbyAheadOfItsPrimaryIsReported(t *testing.T) {
	c := protected(t)
	c.Fence()
	c.Promote("n1")
	c.Must(t, fsm.DatabaseSuspend{Group: c.Group().Ref(), Member: "m2", Discard: true, Ahead: true})
	if c.Group().LastFailover.Lossless {
		t.Error("the failover counts as lossless")
	}
	later := c.State().LogTime + databaseFailedOverFor
	wantReplicationAlert(t, View{State: c.State(), Now: later}, "volume_rolled_back", "standby on node n2 had newer WAL than its primary on node n1")
	c.Must(t, fsm.ProjectStop{Project: "shop"})
	wantReplicationAlert(t, View{State: c.State(), Now: later}, "volume_rolled_back", "standby on node n2")
	wantReplicationAlert(t, View{State: c.State(), Now: later + shrinkAlertFor}, "", "")
}

func TestOfTwoStandbysAheadOfTheirPrimaryTheNewerIsReported(t *testing.T) {
	for second, want := range map[fsm.WALPosition]string{{Timeline: 1, LSN: 400}: "n2", {Timeline: 1, LSN: 600}: "n3"} {
		c := protected(t)
		c.Fence()
		c.Promote("n1")
		c.Must(t, fsm.DatabaseSuspend{Group: c.Group().Ref(), Member: "m2", Discard: true, Ahead: true, Position: fsm.WALPosition{Timeline: 1, LSN: 500}})
		c.Must(t, fsm.DatabaseSuspend{Group: c.Group().Ref(), Member: "m3", Discard: true, Ahead: true, Position: second})
		if got := c.Group().Overtaken.Standby; got != want {
			t.Errorf("the standby on %s is reported, want %s", got, want)
		}
	}
}

func TestALogTimeThatIsAheadHidesNoFailover(t *testing.T) {
	c := protected(t)
	c.Fence()
	c.Promote("n2")
	ahead := *c.State()
	ahead.LogTime += 24 * 3_600_000
	wantReplicationAlert(t, View{State: &ahead, Now: c.State().LogTime}, api.AlertDatabaseFailedOver, "to node n2")
}

func TestReplicationMetrics(t *testing.T) {
	c, samples := protected(t), make(chan prometheus.Metric, 20)
	new(collector).databaseGroups(samples, c.State())
	new(collector).replication(samples, observed(c, func(r *api.Replication) { silence(r, 1) }).Leader.Replication)
	close(samples)
	var got []string
	for sample := range samples {
		var m dto.Metric
		if err := sample.Write(&m); err != nil {
			t.Fatal(err)
		}
		name := regexp.MustCompile(`kontiki_database_(\w+)`).FindStringSubmatch(sample.Desc().String())[1]
		got = append(got, fmt.Sprint(name, " ", m.GetLabel()[0].GetValue(), " ", m.GetGauge().GetValue()))
	}
	const want = "epoch shop 1, eligible_members shop 3, primary n1 1, primary n2 0, primary n3 0, writable shop 1, protected shop 0, replay_lag_bytes n3 2"
	if all := strings.Join(got, ", "); all != want {
		t.Errorf("got %s, want %s", all, want)
	}
}

func TestRevertsAreNoRestartLoop(t *testing.T) {
	c := protected(t)
	rules := c.State().AlertRules()
	for range rules.Restarts {
		c.CancelUpdate()
		c.Repair()
	}
	if alerts := (View{State: c.State()}).repairAlerts(rules); len(alerts) > 0 {
		t.Errorf("the alerts are %+v", alerts)
	}
}

func TestAPlannedOperationRaisesNoAlertUnlessItIsStuck(t *testing.T) {
	c := protected(t)
	health := func(service string, status fsm.HealthStatus) {
		c.Must(t, fsm.HealthNote{Deployment: c.Workload(service).ID, Status: status, Reason: "test"})
	}
	want := func(what string, after fsm.Time, writable bool, kinds string) {
		t.Helper()
		o := observed(c, func(r *api.Replication) { silence(r, 0); r.Writable = writable })
		o.Now = c.State().LogTime + after
		var got []string
		for _, a := range append(o.replicationAlerts(), o.projectAlerts()...) {
			got = append(got, a.Kind)
		}
		if strings.Join(got, " ") != kinds {
			t.Errorf("%s: got %v, want %q", what, got, kinds)
		}
	}
	const outage, degraded = "database_unavailable project_unhealthy", "database_unprotected project_degraded"
	c.Must(t, fsm.DatabaseSwitchover{Group: c.Group().Ref(), Reason: "requested"})
	health("db", fsm.HealthUnhealthy)
	want("switching", 0, false, "")
	c.Fence()
	want("fencing", 0, false, "")
	want("a stuck switchover", switchoverPhaseLimit, false, outage)
	c.Promote("n2")
	want("an outage after the switchover", 0, false, outage)
	health("db", fsm.HealthDegraded)
	want("the former primary rejoins", 0, true, "")
	want("it does not rejoin", switchoverPhaseLimit, true, degraded)

	c.Advance(c.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	want("a rolling update", switchoverPhaseLimit, true, "")
	health("web", fsm.HealthDegraded)
	want("another service", 0, true, "project_degraded")
	health("web", fsm.HealthHealthy)
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	want("an unreachable node", 0, true, degraded)
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	c.Fence()
	health("db", fsm.HealthUnhealthy)
	want("a failure during the update", 0, false, outage)
}
