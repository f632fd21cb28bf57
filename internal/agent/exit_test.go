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
