package agent

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// An image that has lost its EXPOSE does not replace a deployment that users can reach, and nothing is stopped for it.
// A project that never had a port can deploy without one again, and a rollback restores a working deployment unchanged.
func TestDeploymentWithoutAPort(t *testing.T) {
	deaf := func(s *stage, numbers ...int) {
		s.disk.set(func() {
			s.disk.deaf = map[string]bool{}
			for _, n := range numbers {
				s.disk.deaf[id(n)] = true
			}
		})
	}
	t.Run("after one with a port", func(t *testing.T) {
		onStage(t, nil, func(s *stage) {
			deaf(s, 2)
			s.run(1, withVolume)
			s.want(1, fsm.StatusActive)
			s.run(2, withVolume)
			if f := s.failed(2, errs.Invalid); f.Transient || f.Phase != fsm.PhaseCopyingFiles || f.Hint == "" {
				t.Errorf("failure %+v", f)
			}
			if s.wantRunning(1); len(s.disk.stops) != 0 {
				t.Errorf("stopped were %v", s.disk.stops)
			}
		})
	})
	t.Run("after a worker, and back to it", func(t *testing.T) {
		onStage(t, nil, func(s *stage) {
			deaf(s, 1, 2, 4)
			for n := 1; n <= 3; n++ {
				s.run(n)
				s.want(n, fsm.StatusActive)
			}
			s.must(fsm.DeploymentRollback{ID: id(4), Project: "shop", Target: id(2)})
			s.must(fsm.DeploymentStart{ID: id(4), Builder: "n1", Targets: []string{"n1"}})
			s.want(4, fsm.StatusActive)
		})
	})
}

// A container with volumes is not reported as stopped while a start of it is in progress.
func TestRetireWaitsForAStartWithVolumes(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.run(1, withVolume)
		pass(time.Second)
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Containers.EnsureContainer" {
				time.Sleep(5 * time.Second)
			}
			return nil
		})
		s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		pass(time.Second)
		s.must(fsm.ProjectStop{Project: "shop"})
		pass(2 * time.Second)
		early := !s.get(1).Serves("n1")
		pass(time.Minute)
		if early || s.get(1).Serves("n1") {
			t.Errorf("retired during the start: %t; instances: %+v", early, s.get(1).Instances)
		}
		s.wantRunning()
	})
}

// A project may be created again while a slow engine is still listing the containers of the deleted one.
func TestDeletingAProjectSparesItsSuccessor(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		pass(time.Second)
		var listed atomic.Bool
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Containers.Containers" && !listed.Swap(true) {
				time.Sleep(20 * time.Second)
			}
			return nil
		})
		s.must(fsm.ProjectDelete{Name: "shop"})
		s.run(2)
		pass(time.Minute)
		s.wantRunning(2)
	})
}

// A node that restarts as an update ends can find that the deployment that it resumes has been superseded since its check.
func TestASupersededContainerDoesNotStartBesideItsSuccessor(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		resumed := s.get(1)
		s.run(2, withVolume)
		if err := s.agent.stopOthers(t.Context(), resumed, &stepLog{logger: s.agent.cfg.Logger}); !errors.Is(err, errReplaced) {
			t.Errorf("got %v", err)
		}
		s.wantRunning(2)
	})
}
