package reconcile

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/internal/monitor"
	"kontiki/inventory"
)

// life simulates a container that is starting for a while after each start, and then runs but is unhealthy.
type life struct {
	*stage
	node       string
	deployment *fsm.Deployment
	starting   time.Duration
	retrying   time.Duration // how long it then takes to use up the health check's retries
	began      time.Time
	restarts   int // restarts that were ordered
}

// live makes the node that serves the deployment report the simulated container.
func (s *stage) live(name string, starting time.Duration) *life {
	d := s.deployment(name)
	l := &life{stage: s, node: d.Instances[0].Node, deployment: d, starting: starting, began: time.Now().Add(-starting)}
	s.set(func() {
		s.says.holdings = nil
		s.says.more = func(node string, _ inventory.Query, r *inventory.Report) {
			if node == l.node {
				r.Holdings = append(r.Holdings, l.holding())
			}
		}
	})
	return l
}

func (l *life) holding() inventory.Holding {
	c := &inventory.Container{ID: hash(l.node), State: "running", Health: fsm.HealthUnhealthy, AsSpec: true, Reason: "GET /: 500"}
	c.StartedAt = fsm.Time(l.began.UnixMilli())
	if up := time.Since(l.began); up < l.starting {
		c.Health = fsm.HealthStarting
	} else {
		c.Retrying = up < l.starting+l.retrying
	}
	return inventory.Holding{Project: "blog", Deployment: l.deployment.ID, Release: true, Current: true, Webroot: true,
		Server: c.Health == fsm.HealthStarting, Container: c}
}

// pass advances time. A restart takes 400 ms, and only one runs at a time.
func (l *life) pass(d time.Duration) {
	l.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); pass(100 * time.Millisecond) {
		for _, r := range orders(l.f.State(), l.node) {
			if r.Kind != fsm.RepairRestart || r.Deployment != l.deployment.ID {
				continue
			}
			l.restarts++
			pass(400 * time.Millisecond)
			l.set(func() { l.began = time.Now() })
			l.do(fsm.RepairReport{ID: r.ID, Node: l.node, Attempt: r.Attempt, Instance: fsm.Instance{Node: l.node, Container: hash(l.node)}})
			synctest.Wait()
		}
	}
}

// A deployment that runs but fails its checks is rolled back within seconds. Restarts do not prevent that, although
// each resets its start period.
func TestUnhealthyWhileItRunsRollsBackDespiteRestarts(t *testing.T) {
	inWindow(t, func(s *stage) {
		l := s.live("d2", 40*time.Second)
		l.pass(5 * time.Second)
		back := s.automatic()
		if len(back) != 1 || back[0].RollbackOf != s.id("d1") {
			t.Errorf("the rollbacks are %+v, after %d restarts", back, l.restarts)
		}
	})
}

// failFor makes the container fail its checks, and use up its retries after the given time.
func (s *stage) failFor(name string, retrying time.Duration) *life {
	l := s.live(name, 40*time.Second)
	s.set(func() { l.retrying = retrying })
	return l
}

func (s *stage) recovers(name string) {
	s.set(func() { s.says.more = nil })
	s.unhealthy(name, false)
}

func (s *stage) wantRollbacks(when string, want int) {
	s.t.Helper()
	if got := len(s.automatic()); got != want {
		s.t.Fatalf("%s, there are %d rollbacks, want %d", when, got, want)
	}
}

func TestARollbackWaitsForTheRetries(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.failFor("d2", time.Minute).pass(50 * time.Second)
		s.recovers("d2")
		pass(time.Minute)
		s.wantRollbacks("after a short outage", 0)
		s.failFor("d2", time.Minute).pass(65 * time.Second)
		s.wantRollbacks("after all retries", 1)
	})
}

// Otherwise a failing health check could never cause a rollback within a short window.
func TestRetriesThatBeginInTheWindowMayEndAfterIt(t *testing.T) {
	for name, c := range map[string]struct {
		retrying time.Duration
		recovers bool
		want     int
	}{
		"the retries fail":             {retrying: time.Minute, want: 1},
		"it recovers, and fails again": {retrying: time.Minute, recovers: true},
		"the retries do not end":       {retrying: 4 * time.Minute}, // for example because the node keeps restarting
	} {
		t.Run(name, func(t *testing.T) {
			inWindow(t, func(s *stage) {
				s.image("d3", 10*time.Second)
				l := s.failFor("d3", c.retrying)
				if l.pass(30 * time.Second); c.recovers {
					s.recovers("d3")
					pass(2 * time.Second)
					l = s.failFor("d3", 0)
				}
				l.pass(c.retrying)
				s.wantRollbacks("in the end", c.want)
			})
		})
	}
}

// A new leader also rolls back, without knowing what the previous one observed.
func TestNewLeaderRollsBackWhatIsUnhealthy(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.stop()
		s.f.Lead(2)
		s.run(2)
		l := s.live("d2", 40*time.Second)
		l.pass(5 * time.Second)
		if back := s.automatic(); len(back) != 1 {
			t.Errorf("the rollbacks are %+v, after %d restarts", back, l.restarts)
		}
	})
}

// A container that fails, is restarted by its engine and fails again before it was healthy is rolled back: starting is not
// healthy.
func TestStartingIsNotHealthy(t *testing.T) {
	inWindow(t, func(s *stage) {
		l := s.live("d2", 40*time.Second)
		l.pass(400 * time.Millisecond)
		for range 2 { // unhealthy for one round, then starting
			s.set(func() { l.began = time.Now().Add(-l.starting) })
			l.pass(900 * time.Millisecond)
			s.set(func() { l.began = time.Now() })
			l.pass(10 * time.Second)
		}
		if back := s.automatic(); len(back) != 1 {
			t.Errorf("the rollbacks are %+v", back)
		}
	})
}

// If there is no deployment to roll back to, an unhealthy container is restarted at once, even in its rollback window.
func TestUnhealthyWithoutARollbackTargetIsRestarted(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.image("d3", 10*time.Minute)
		s.unhealthy("d3", true)
		pass(5 * time.Second)
		back := s.automatic()
		if len(back) != 1 {
			t.Fatalf("the rollbacks are %+v", back)
		}
		s.do(fsm.DeploymentCancel{ID: back[0].ID}) // d3 has used its one rollback
		l := s.live("d3", 40*time.Second)
		s.runRepairs(l.node)
		l.pass(time.Minute)
		if back := s.automatic(); len(back) != 1 || l.restarts != 2 {
			t.Errorf("there are %d rollbacks and %d restarts", len(back), l.restarts)
		}
	})
}

// If the rollback is rejected, the container is restarted, and rolled back as soon as the queue has room.
func TestUnhealthyInItsWindowIsRestartedWhenTheRollbackIsRefused(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.f.Interrupt(func(cmd fsm.Command) error {
			if cmd.Kind == (fsm.DeploymentRollback{}).Kind() {
				return errs.New(errs.TooMany, "the queue is full")
			}
			return nil
		}, nil)
		l := s.live("d2", 10*time.Second)
		l.pass(time.Minute)
		if back := s.automatic(); len(back) != 0 || l.restarts == 0 {
			t.Fatalf("there are %d rollbacks and %d restarts", len(back), l.restarts)
		}
		s.f.Interrupt(nil, nil)
		l.pass(time.Minute)
		if back := s.automatic(); len(back) != 1 {
			t.Errorf("the rollbacks are %+v, after %d restarts", back, l.restarts)
		}
	})
}

// A container that never passes a check is not healthy during its start period, so the delay between its restarts grows.
func TestStartPeriodDoesNotResetTheBackoff(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		newCrasher(s)
		l := s.live("d1", 40*time.Second)
		l.pass(20 * time.Minute)
		before := l.restarts
		l.pass(2 * longestPause)
		if n := l.restarts - before; n != 2 {
			t.Errorf("after %d restarts, there were %d more in twice the longest delay", before, n)
		}
	})
}

// With the default start period and retries, five restarts take about ten minutes, and later ones are even further apart.
func TestRestartsForFailingChecksRaiseTheRestartLoopAlert(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		newCrasher(s)
		l := s.failFor("d1", time.Minute)
		for range 60 {
			l.pass(time.Minute)
			alerts := monitor.View{State: s.f.State(), Now: fsm.Now()}.Alerts()
			if raised := slices.ContainsFunc(alerts, func(a api.Alert) bool { return a.Kind == "restart_loop" }); raised != (l.restarts >= 5) {
				t.Fatalf("after %d restarts, the alerts are %+v", l.restarts, alerts)
			}
		}
		if l.restarts < 10 {
			t.Errorf("there were only %d restarts", l.restarts)
		}
	})
}
