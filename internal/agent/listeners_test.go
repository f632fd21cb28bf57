package agent

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// pendingCheck is the check error for a container that may just be slow to start.
type pendingCheck struct{ error }

func (pendingCheck) Pending() bool   { return true }
func (p pendingCheck) Unwrap() error { return p.error }

// listensAfter makes containers refuse connections on port 80 for a while, and listen on the given addresses meanwhile.
func (s *stage) listensAfter(delay time.Duration, meanwhile ...string) {
	s.disk.set(func() {
		s.disk.check = func(c *appContainer) error {
			if time.Since(c.Started) < delay {
				return pendingCheck{errs.New(errs.Unhealthy, "connection refused")}
			}
			return nil
		}
	})
	s.agent.cfg.Apps.InspectProcess = func(context.Context, *fsm.Deployment) (engine.ContainerProcess, error) {
		p := engine.ContainerProcess{Observed: true, Port: 80}
		for _, at := range meanwhile {
			p.Listening = append(p.Listening, netip.MustParseAddrPort(at))
		}
		return p, nil
	}
}

func TestSlowStartHasUntilTheDeadline(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.listensAfter(130 * time.Second)
		s.run(1)
		pass(129 * time.Second)
		s.want(1, fsm.StatusRunning)
		pass(2 * time.Second)
		s.want(1, fsm.StatusActive)

		s.disk.set(func() { s.disk.containers["shop/"+id(1)].Started = time.Now().Add(time.Second) }) // as after a reboot
		pass(2 * time.Minute)
		if c := s.look(inventory.Query{}).Holdings[0].Container; c.Health != fsm.HealthStarting {
			t.Errorf("during its next start, it is %+v", c)
		}
	})
}

func TestAnotherPortIsReportedAtOnce(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		const want = "the process listens on port 3000, but not on port 80"
		s.listensAfter(time.Hour, "0.0.0.0:3000")
		s.run(1)
		pass(5 * time.Second)
		s.wantLog(1, fsm.PhaseHealthCheck, "warning: "+want)
		s.want(1, fsm.StatusRunning)
		pass(5 * time.Minute)
		if f := s.failed(1, errs.Deadline); f.Transient || !strings.Contains(f.Message, want) {
			t.Errorf("failure %+v", f)
		}
	})
}

func TestLoopbackFailsWithinSeconds(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.listensAfter(time.Hour, "127.0.0.1:80")
		s.run(1)
		pass(13 * time.Second)
		if f := s.failed(1, errs.Unhealthy); f.Transient || !strings.Contains(f.Message, "only on 127.0.0.1:80") || !strings.Contains(f.Hint, "0.0.0.0") {
			t.Errorf("failure %+v", f)
		}
	})
}
