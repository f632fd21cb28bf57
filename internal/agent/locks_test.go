package agent

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
)

func (s *stage) hold(project string) (release func()) {
	s.t.Helper()
	unlock, err := s.agent.locks.Shared(s.t.Context(), project, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return unlock
}

// Removals that wait for work on their project do not block repairs of other projects.
func TestWaitingRemovalsHoldUpNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		for n := 2; n <= 8; n++ {
			s.deploy(n, "shop")
		}
		release := s.hold("shop")
		for n := 2; n < 8; n++ {
			s.must(fsm.DeploymentCollect{ID: id(n), Reason: "it is old"})
		}
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
		if len(open(s)) != 6 {
			t.Errorf("%d removals are open", len(open(s)))
		}
		release()
		pass(time.Minute)
		want := append(served(1, "blog"), served(8, "shop")...)
		slices.Sort(want)
		s.wantDisk(want...)
	})
}

// Placed releases that are slow to respond do not block other repairs.
func TestPlacedReleasesThatStartHoldUpNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.on(refusing("Prober.Probe", func() bool { return true }))
		for n := 2; n <= 8; n++ {
			project := []string{"a", "b", "c", "d", "e", "f", "g"}[n-2]
			s.elsewhere(n, project)
			s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: project, Deployment: id(n)})
		}
		s.disk.on(nil)
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
	})
}

// Copies from other nodes, for replication or placement, do not block the restart of a killed container.
func TestSlowCopiesHoldUpNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.run(2)
		for n := 10; n < 60; n++ {
			s.elsewhere(n, fmt.Sprint("site-", n))
		}
		s.disk.on(hanging("Blobs.Ensure"))
		for n := 10; n < 60; n++ {
			s.order(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Digest: s.get(n).Source.Digest})
			s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: s.get(n).Project, Deployment: id(n)})
		}
		s.disk.on(nil)
		s.disk.set(func() { delete(s.disk.servers, "blog"); clear(s.disk.containers) })
		for n, project := range map[int]string{1: "blog", 2: "shop"} {
			s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: project, Deployment: id(n), Object: fsm.ObjectContainer}))
		}
	})
}

// A container that is slow to drain does not block the project's next deployment.
func TestCleanupDrainsDuringADeployment(t *testing.T) {
	for name, removal := range map[string]func(s *stage){
		"cleanup": func(s *stage) { s.must(fsm.DeploymentCollect{ID: id(2), Reason: "it is old"}) },
		"forget":  func(s *stage) { s.must(fsm.ProjectDelete{Name: "shop"}) },
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1)
				reference, _ := s.version(2, false)
				s.must(fsm.DeploymentCreate{ID: id(2), Project: "shop", Preview: true, Spec: appSpec(), Source: ofImage(reference)})
				s.must(fsm.DeploymentStart{ID: id(2), Builder: "n1", Targets: []string{"n1"}})
				s.want(2, fsm.StatusPreview)
				s.disk.on(hanging("Containers.StopContainer"))
				removal(s)
				s.run(3)
				pass(time.Second)
				s.want(3, fsm.StatusActive)
				s.disk.on(nil)
			})
		})
	}
}

// A step that waits for a removal sends heartbeats.
func TestWaitingStepSendsHeartbeats(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		release, err := s.agent.locks.Exclusive(t.Context(), "blog", nil)
		if err != nil {
			t.Fatal(err)
		}
		s.deploy(1, "blog")
		at := s.get(1).PhaseUpdatedAt
		pass(time.Minute)
		if now := s.get(1).PhaseUpdatedAt; now <= at {
			t.Error("it shows no sign of life")
		}
		release()
		pass(time.Second)
		s.want(1, fsm.StatusActive)
	})
}

// Unused locks are freed, however many projects there have been.
func TestLocksDoNotAccumulate(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		s.deploy(2, "blog")
		for _, project := range []string{"shop", "blog"} {
			s.must(fsm.ProjectDelete{Name: project})
		}
		pass(time.Second)
		if n := s.agent.locks.Held() + s.agent.starts.Held(); n != 0 {
			t.Errorf("%d locks are left", n)
		}
	})
}
