package agent

import (
	"context"
	"fmt"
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
			return errs.New(errs.Unhealthy, "no response")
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
				if c := s.poll()[0].Container; c.Health != fsm.HealthUnhealthy || c.Retrying != retrying {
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

// A node checks 16 containers at a time, so the 17th is checked just before the deadline.
func TestACheckThatTheDeadlineInterruptsEarlyDoesNotCount(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		reference, _ := s.version(1, false)
		for n := 1; n <= 17; n++ {
			s.create(n, fmt.Sprint("shop-", n), ofImage(reference), appSpec())
		}
		pass(time.Hour)
		s.respondAfter(8*time.Second, 10*time.Second)
		found := s.poll()
		if len(found) != 16 {
			t.Errorf("the node reports %d containers, want 16", len(found))
		}
		for _, h := range found {
			if h.Container.Health != fsm.HealthHealthy {
				t.Errorf("the container of %s is %+v", h.Project, h.Container)
			}
		}
	})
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
