package agent

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// poll requests the inventory with the leader's timeout.
func (s *stage) poll() []inventory.Holding {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second)
	defer cancel()
	r, err := s.agent.Inventory(ctx, inventory.Query{})
	if err != nil {
		s.t.Fatal(err)
	}
	return r.Holdings
}

// respondAfter delays the response to every HTTP check. Like a real check, it fails when its timeout or context expires.
func (s *stage) respondAfter(delay, timeout time.Duration) {
	s.disk.set(func() { s.disk.http = true })
	s.disk.on(func(ctx context.Context, call string) error {
		if call != "Prober.Probe" {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		select {
		case <-ctx.Done():
			return errs.New(errs.Unhealthy, "no response").WithHint("respond sooner")
		case <-time.After(delay):
			return nil
		}
	})
}

func TestAContainerThatHangsIsReportedBeforeTheLeadersTimeout(t *testing.T) {
	for _, timeout := range []fsm.Millis{2_000, 10_000, 60_000} {
		onStage(t, nil, func(s *stage) {
			s.run(1, func(s *fsm.Spec) { s.Health.Timeout, s.Health.Interval = timeout, 2_000 })
			pass(time.Hour)
			s.respondAfter(time.Hour, timeout.Std())
			for _, retrying := range []bool{true, false} { // however long the first check takes, it does not use up the retries
				if c := s.pollUntilReported(2 * timeout.Std()); c == nil || c.Health != fsm.HealthUnhealthy || c.Retrying != retrying {
					t.Errorf("with a timeout of %s, the container is %+v, want retrying = %t", timeout.Std(), c, retrying)
				}
			}
		})
	}
}

func TestASlowContainerGetsItsFullTimeoutBeforeARestart(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, func(s *fsm.Spec) { s.Health.Timeout = 60_000 })
		pass(time.Hour)
		s.respondAfter(50*time.Second, time.Minute)
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
		pass(5 * time.Minute)
		if s.wantDone(s.repair(r.ID)); s.disk.count("Containers.StopContainer") != 0 {
			t.Error("the container was stopped")
		}
	})
}

func TestTheReasonOfAnUnhealthyContainerOmitsTheHint(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.respondAfter(time.Hour, time.Second)
		if got := s.poll()[0].Container.Reason; got != "no response" {
			t.Errorf("the reason is %q", got)
		}
	})
}

// pollUntilReported polls as the leader does for a container that the node omits. It returns nil after the time limit.
func (s *stage) pollUntilReported(limit time.Duration) *inventory.Container {
	s.t.Helper()
	for began := time.Now(); time.Since(began) < limit; pass(time.Second) {
		if found := s.poll(); len(found) > 0 {
			return found[0].Container
		}
	}
	return nil
}

func TestContainersThatHangDoNotCrowdOutOthers(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, _ := s.version(1, false)
		for n := 1; n <= 20; n++ {
			s.create(n, fmt.Sprint("shop-", n), ofImage(reference), appSpec())
		}
		pass(time.Hour)
		s.respondAfter(time.Hour, 10*time.Second)
		if found := s.poll(); len(found) != 20 {
			t.Errorf("the node reports %d containers, want 20", len(found))
		}
	})
}

func TestALiveCheckGetsItsFullTimeout(t *testing.T) {
	for delay, want := range map[time.Duration]fsm.HealthStatus{40 * time.Second: fsm.HealthHealthy, time.Hour: fsm.HealthUnhealthy} {
		onStage(t, nil, func(s *stage) {
			s.run(1, func(s *fsm.Spec) { s.Health.Timeout = 45_000 })
			pass(time.Hour)
			s.respondAfter(delay, 45*time.Second)
			if c := s.pollUntilReported(20 * time.Second); c != nil {
				t.Errorf("before the check has finished, the container is %+v", c)
			}
			if c := s.pollUntilReported(30 * time.Second); c == nil || c.Health != want {
				t.Errorf("with a response after %s, the container is %+v", delay, c)
			}
		})
	}
}

// The engine cannot stop a check's command, so each abandoned check would leave a process in the container.
func TestAContainerHasOneCheckAtATime(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, func(s *fsm.Spec) { s.Health.Timeout = 3_600_000 })
		pass(time.Hour)
		s.respondAfter(time.Hour, time.Hour)
		before := s.disk.count("Prober.Probe")
		var polls sync.WaitGroup
		for range 3 {
			polls.Go(func() { s.poll(); s.poll() })
		}
		polls.Wait()
		if n := s.disk.count("Prober.Probe") - before; n != 1 {
			t.Errorf("%d checks were started", n)
		}
		if c := s.pollUntilReported(time.Minute); c == nil || c.Health != fsm.HealthUnhealthy {
			t.Errorf("after more than a minute without a result, the container is %+v", c)
		}
		pass(5 * time.Minute)
		if c := s.poll()[0].Container; !c.Retrying {
			t.Errorf("a check that has not failed causes a restart: %+v", c)
		}
	})
}

func TestAnOutdatedCheckResultIsNotReported(t *testing.T) {
	for name, outdate := range map[string]func(s *stage){
		"it is too old":           func(*stage) { pass(2 * time.Minute) },
		"the container restarted": func(s *stage) { s.disk.set(func() { s.disk.containers["shop/"+id(1)].Started = time.Now() }) },
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1, func(s *fsm.Spec) { s.Health.Timeout = 30_000 })
				pass(time.Hour)
				s.respondAfter(20*time.Second, 30*time.Second)
				s.poll()
				pass(10 * time.Second) // the check passes
				outdate(s)
				s.respondAfter(time.Hour, time.Second)
				if c := s.poll()[0].Container; c.Health == fsm.HealthHealthy {
					t.Errorf("the container is %+v", c)
				}
			})
		})
	}
}

// After the system time is set back, the engine reports a start in the future.
func TestAStartInTheFutureDoesNotExtendTheStartPeriod(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		pass(time.Hour)
		s.disk.set(func() {
			c := s.disk.containers["shop/"+id(1)]
			c.Started, c.answers, s.disk.http = time.Now().Add(24*time.Hour), "500", true
		})
		for _, want := range []inventory.Container{{Health: fsm.HealthStarting}, {Health: fsm.HealthUnhealthy, Retrying: true}, {Health: fsm.HealthUnhealthy}} {
			if c := s.poll()[0].Container; c.Health != want.Health || c.Retrying != want.Retrying {
				t.Errorf("the container is %+v, want %s with retrying = %t", c, want.Health, want.Retrying)
			}
			pass(time.Minute)
		}
	})
}
