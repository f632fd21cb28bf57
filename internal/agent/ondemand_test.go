package agent

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// startOnDemand orders a replaced version to be started for its own host, as a leader would.
func (s *stage) startOnDemand(n int) *fsm.Repair {
	s.t.Helper()
	s.must(fsm.ReleaseWanted{ID: id(n)})
	return s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(n)})
}

func (s *stage) stopOnDemand(n int) {
	s.t.Helper()
	s.must(fsm.ReleaseUnwanted{ID: id(n), WantedAt: s.get(n).WantedAt, Reason: "idle"})
	pass(time.Second)
}

// A replaced deployment starts when it is requested, and appears in the inventory like a live one. It restarts after a
// reboot and stops when requests end. Its image is kept, and the live deployment runs throughout.
func TestAReleaseOnDemand(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.run(2)
		pass(time.Second)
		s.wantRunning(2)
		s.disk.set(func() { clear(s.disk.images) }) // this node has to get it again
		s.wantDone(s.startOnDemand(1))
		s.wantRunning(1, 2)
		s.wantInventory(whole(2, "shop"), whole(1, "shop"))
		if !s.get(1).Serves("n1") || !s.agent.Settled("shop", id(1)) {
			t.Errorf("it is %+v", s.get(1))
		}
		s.stop()
		s.disk.set(func() { clear(s.disk.containers) }) // the machine was rebooted
		s.start()
		pass(time.Second)
		s.wantRunning(1, 2)
		s.stopOnDemand(1)
		s.wantRunning(2)
		s.wantInventory(whole(2, "shop"))
		if _, ref := s.version(1, false); !slices.Contains(strings.Split(s.disk.has(), "\n"), "image "+ref.ID) {
			t.Errorf("its image is gone: %s", s.disk.has())
		}
		s.wantDone(s.startOnDemand(1))
		s.must(fsm.DeploymentCollect{ID: id(1), Reason: "it is old"})
		pass(time.Second)
		s.wantRunning(2)
		if _, ref := s.version(1, false); strings.Contains(s.disk.has(), ref.ID) {
			t.Errorf("its image is there: %s", s.disk.has())
		}
	})
}

// If requests end during startup or the health check, nothing is left running and the image is kept.
func TestAReleaseOnDemandThatStopsMeanwhile(t *testing.T) {
	for _, at := range []string{"Containers.EnsureContainer", "Containers.CheckContainer"} {
		t.Run(at, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1)
				s.run(2)
				pass(time.Second)
				s.disk.on(func(_ context.Context, call string) error {
					if call == at {
						time.Sleep(5 * time.Second)
					}
					return nil
				})
				r := s.startOnDemand(1)
				s.stopOnDemand(1)
				pass(time.Minute)
				s.wantRunning(2)
				if r = s.repair(r.ID); r.State != fsm.StepDone || s.get(1).Serves("n1") {
					t.Errorf("the order is %+v, the release on %+v", r, s.get(1).Instances)
				}
				if _, ref := s.version(1, false); !strings.Contains(s.disk.has(), ref.ID) {
					t.Errorf("its image is gone: %s", s.disk.has())
				}
			})
		})
	}
}

// An on-demand deployment without volumes keeps running alongside an exclusive deployment. One that shares its volumes
// stops.
func TestOnDemandWithAnExclusiveDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.run(2, withVolume, overlapping)
		s.run(3)
		pass(time.Second)
		s.wantDone(s.startOnDemand(1))
		s.wantDone(s.startOnDemand(2))
		s.wantRunning(1, 2, 3)
		s.disk.on(refusing("Containers.CheckContainer", func() bool { return true }))
		s.run(4, withVolume)
		pass(time.Second)
		s.wantRunning(1, 3, 4)
		s.must(fsm.DeploymentCancel{ID: id(4)})
		s.disk.on(nil)
		s.run(5, withVolume)
		s.want(5, fsm.StatusActive)
		pass(time.Second)
		s.wantRunning(1, 5)
		if err := s.f.Try(fsm.ReleaseWanted{ID: id(2)}); errs.CodeOf(err) != errs.Conflict {
			t.Errorf("it is wanted beside what has its volumes: %v", err)
		}
	})
}
