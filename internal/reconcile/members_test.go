package reconcile

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

// planAfterADamagedStandby returns the plan for an update whose first new container has made its member unusable. Scripts cannot
// describe database groups.
func planAfterADamagedStandby(t *testing.T) []fsm.Body {
	t.Helper()
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Advance(r.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	r.Must(t, fsm.DatabaseSuspend{Group: r.Group().Ref(), Member: r.Group().MemberOn("n2").Name, Discard: true, Reason: "does not start"})
	return Plan(r.State(), Observation{})
}

func TestUpdateStopsAtTheFirstDamagedMember(t *testing.T) {
	plan := planAfterADamagedStandby(t)
	if !slices.ContainsFunc(plan, func(b fsm.Body) bool {
		fail, ok := b.(fsm.DeploymentFail)
		return ok && fail.Failure.Node == "n2" && strings.Contains(fail.Failure.Message, "does not start")
	}) {
		t.Errorf("the plan is %+v", plan)
	}
}

func TestALeavingNodeIsPolledWhileItHasAMember(t *testing.T) {
	r := fsmtest.NewReplicated(t, 4)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Must(t, fsm.NodeRemove{ID: "n3"}, fsm.NodeRemove{ID: "n4"})
	for node, want := range map[string]bool{"n2": true, "n3": true, "n4": false, "n5": false} {
		if got := polled(r.State(), r.State().Node(node)); got != want {
			t.Errorf("%s is polled: %t", node, got)
		}
	}
}

func TestARedeployWaitsForTheMembersOfAFailedUpdateToRestart(t *testing.T) {
	starts := func(s *fsm.State) bool {
		o := Observation{Silent: map[string]time.Duration{}}
		for n := range s.Nodes() {
			if n.State == fsm.NodeReady {
				o.Silent[n.ID] = 0
			}
		}
		return slices.ContainsFunc(Plan(s, o), func(b fsm.Body) bool { return b.Kind() == fsm.DeploymentStart{}.Kind() })
	}
	for name, end := range map[string]func(*fsm.Repair) fsm.Body{
		"they start": func(x *fsm.Repair) fsm.Body { return fsm.RepairReport{ID: x.ID, Node: x.Node, Attempt: x.Attempt} },
		"they fail": func(x *fsm.Repair) fsm.Body {
			return fsm.RepairReport{ID: x.ID, Node: x.Node, Attempt: x.Attempt, Failed: true}
		},
		"their nodes are away": func(x *fsm.Repair) fsm.Body { return fsm.NodeStatus{ID: x.Node, State: fsm.NodeAway} },
	} {
		r := fsmtest.NewReplicated(t, 4)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		failed := r.Advance(r.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
			return w.Service == "db" && w.Phase == fsm.PhaseHealthCheck
		})
		r.Must(t, fsm.DeploymentCancel{ID: failed.ID})
		r.Create()
		for _, x := range slices.Collect(r.State().Repairs()) {
			if x.Kind != fsm.RepairPlace || x.State != fsm.StepPending {
				continue
			}
			if starts(r.State()) {
				t.Errorf("%s: the deployment does not wait for the member on %s", name, x.Node)
			}
			r.Must(t, end(x))
		}
		if !starts(r.State()) {
			t.Errorf("%s: the deployment does not start", name)
		}
		if name == "they start" {
			r.Must(t, fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "shop", Deployment: r.Workload("db").ID, Object: fsm.ObjectContainer, Reason: "exited"})
			if !starts(r.State()) {
				t.Error("the deployment waits for a health repair")
			}
		}
	}
}

func TestADatabaseIsNotHealthyWhileItsPrimaryIsDownDuringAnUpdate(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	live := r.Workload("db").ID
	r.Must(t, fsm.HealthNote{Deployment: live, Status: fsm.HealthHealthy,
		Instances: []fsm.InstanceNote{{Node: "n2", Status: fsm.HealthHealthy}, {Node: "n3", Status: fsm.HealthHealthy}}})
	r.Advance(r.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	var w Watch
	serves := func(node string, report inventory.Report) bool {
		w.recordInterrupted(r.State(), node, report)
		o := w.Observe(r.State(), time.Unix(0, 0))
		o.Silent = map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}
		o.Scope, o.Inventories = map[string]bool{}, map[string]inventory.Report{node: report}
		for _, b := range Plan(r.State(), o) {
			if note, ok := b.(fsm.HealthNote); ok {
				r.Must(t, note)
			}
		}
		return r.State().Deployment(live).Health.Status.Serving()
	}
	down := inventory.Report{Projects: []string{"shop"}, Interrupted: []string{live}}
	for _, step := range []struct {
		what, node string
		report     inventory.Report
		want       bool
	}{
		{"a standby is down", "n2", down, true},
		{"the primary is down", "n1", down, false},
		{"the standby is back", "n2", inventory.Report{}, false},
		{"another project is reported", "n1", inventory.Report{Projects: []string{"blog"}}, false},
		{"the primary's engine does not respond", "n1", inventory.Report{Engine: "timeout"}, false},
		{"the primary is back", "n1", inventory.Report{Projects: []string{"shop"}}, true},
	} {
		if serves(step.node, step.report) != step.want {
			t.Errorf("%s: the health is %+v", step.what, r.State().Deployment(live).Health)
		}
	}
}

func TestAMembersBackoffIsCappedOnlyForStartsDuringAnOutage(t *testing.T) {
	exited, hangs := inventory.Container{State: "exited"}, inventory.Container{State: "running", Health: fsm.HealthUnhealthy, AsSpec: true}
	for name, c := range map[string]struct {
		health    fsm.HealthStatus
		container inventory.Container
		since     time.Duration
		want      bool
	}{
		"an outage":                {fsm.HealthUnhealthy, exited, outagePause, true},
		"just after a repair":      {fsm.HealthUnhealthy, exited, time.Second, false},
		"the database is serving":  {fsm.HealthDegraded, exited, time.Minute, false},
		"the container still runs": {fsm.HealthUnhealthy, hangs, time.Minute, false},
	} {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		db := r.Workload("db")
		r.Must(t, fsm.HealthNote{Deployment: db.ID, Status: c.health})
		o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0},
			Inventories: map[string]inventory.Report{"n2": {Holdings: []inventory.Holding{holdingOf(db, c.container)}}},
			Failures:    map[InstanceID]map[string]Failures{{"n2", db.ID}: {fsm.ObjectContainer: {Count: 10, Consecutive: 10, Since: c.since}}}}
		if got := slices.ContainsFunc(Plan(r.State(), o), func(b fsm.Body) bool {
			order, ok := b.(fsm.RepairOrder)
			return ok && order.Node == "n2" && order.Deployment == db.ID
		}); got != c.want {
			t.Errorf("%s: the member is repaired: %t", name, got)
		}
	}
}

func holdingOf(d *fsm.Deployment, c inventory.Container) inventory.Holding {
	return inventory.Holding{Project: d.Project, Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: c.Health == fsm.HealthHealthy, Container: &c}
}

func TestAMemberInACrashLoopIsStartedSoonOnceWritesAreBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		db, hints := r.Workload("db"), make(chan inventory.Hint)
		var bothDown atomic.Bool
		report := func(_ context.Context, node string, q inventory.Query) (inventory.Report, error) {
			c := inventory.Container{State: "running", Health: fsm.HealthHealthy, AsSpec: true}
			if node == "n2" || node == "n3" && bothDown.Load() {
				c.State, c.Health = "exited", fsm.HealthUnhealthy
			}
			return inventory.Report{Projects: q.Projects, Holdings: []inventory.Holding{holdingOf(db, c)}}, nil
		}
		l := NewLoop(Config{Node: "n1", Term: 1, Replica: r, Proposer: r, Inventory: report, Hints: hints, Logger: slog.New(slog.DiscardHandler),
			Silence: func() map[string]time.Duration { return map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0} }, Voters: func() []string { return nil }})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { l.Run(ctx) })
		defer wg.Wait()
		defer cancel()
		nextStart := func() time.Duration {
			began := time.Now()
			for !slices.ContainsFunc(slices.Collect(r.State().PendingRepairs("n2")), func(x *fsm.Repair) bool { return x.Deployment == db.ID }) && time.Since(began) < 2*longestPause {
				pass(time.Second)
			}
			r.RepairOn("n2")
			return time.Since(began)
		}
		for range 8 {
			nextStart()
		}
		if gap := nextStart(); gap < time.Minute || gap > longestPause {
			t.Errorf("while the database is serving, the member is started after %s", gap)
		}
		pass(2 * time.Second)
		bothDown.Store(true)
		hints <- inventory.Hint{Node: "n3", Project: "shop"}
		for range 5 {
			if gap := nextStart(); gap > outagePause+2*time.Second {
				t.Errorf("while writes are blocked, the member is started after %s", gap)
			}
		}
	})
}
