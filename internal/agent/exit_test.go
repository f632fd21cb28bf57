package agent

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// The engine restarts the container between two checks, so every check finds it running and refusing connections.
func TestACrashBetweenChecksIsReported(t *testing.T) {
	for code, startPeriod := range map[errs.Code]fsm.Millis{errs.Unhealthy: 5_000, errs.Deadline: 3_600_000} {
		onStage(t, nil, func(s *stage) {
			s.disk.set(func() {
				s.disk.check = func(c *appContainer) error {
					c.Restarts, c.LastExit = 2, "container exited with code 137"
					return errs.New(errs.Unhealthy, "connection refused")
				}
			})
			s.run(1, func(s *fsm.Spec) { s.Health.StartPeriod, s.Health.Interval = startPeriod, 1_000 })
			pass(6 * time.Minute)
			if f := s.failed(1, code); !strings.Contains(f.Message, "container exited with code 137") {
				t.Errorf("failure %+v", f)
			}
		})
	}
}

func TestExitDuringAHealthCheckIsReportedAsAnExit(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.set(func() {
			s.disk.check = func(c *appContainer) error {
				c.Running, c.State = false, "exited"
				return errs.New(errs.Unhealthy, "connection reset")
			}
		})
		if c := s.look(inventory.Query{}).Holdings[0].Container; c.State != "exited" {
			t.Errorf("the container is reported as %+v", c)
		}
	})
}

// The engine lists a container as running for a moment after its process has exited. If the node reported it as unhealthy,
// the leader would restart it a second time.
func TestExitThatTheEngineReportsLateIsReportedAsAnExit(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		noticed := time.Now().Add(retrySpan * 3 / 4)
		s.disk.set(func() {
			s.disk.check = func(c *appContainer) error {
				if time.Now().After(noticed) {
					c.Running, c.State = false, "restarting"
				}
				return errs.New(errs.Unhealthy, "connection reset")
			}
		})
		if c := s.look(inventory.Query{}).Holdings[0].Container; c.State != "restarting" {
			t.Errorf("the container is reported as %+v", c)
		}
	})
}

func TestOnlyALastingFailureMakesAContainerUnhealthy(t *testing.T) {
	for lasts, want := range map[time.Duration]fsm.HealthStatus{retrySpan * 3 / 4: fsm.HealthHealthy, time.Hour: fsm.HealthUnhealthy} {
		onStage(t, nil, func(s *stage) {
			s.run(1)
			began := time.Now()
			s.disk.set(func() {
				s.disk.check = func(c *appContainer) error {
					if time.Since(began) < lasts {
						return sick(c, id(1))
					}
					return nil
				}
			})
			if c := s.look(inventory.Query{}).Holdings[0].Container; c.Health != want || time.Since(began) > retrySpan {
				t.Errorf("with a failure of %s, the container is reported after %s as %+v", lasts, time.Since(began), c)
			}
		})
	}
}

func TestARepairDoesNotStopAContainerThatTheEngineIsRestarting(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.set(func() {
			c := s.disk.containers["shop/"+id(1)]
			c.Running, c.State = false, "restarting"
		})
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)}))
		if n := s.disk.count("Containers.StopContainer"); n != 0 {
			t.Errorf("it was stopped %d times", n)
		}
	})
}
