package agent

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

func inHostPath(s *fsm.Spec) {
	s.Container.Compose = &fsm.Compose{Mounts: []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/data", Target: "/data"}}}
}

// deployInHostPath makes the service db live, with its data in a host path.
func (s *stage) deployInHostPath() {
	s.mustAtOnce(fsm.ClusterLevel{Level: fsm.LevelNewest}, fsm.ProjectCreate{Name: "shop"}, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/data"})
	s.disk.set(func() { s.disk.declares = []string{"/data"} })
	s.compose(1, false, s.service("db", 1, nil, inHostPath))
	pass(time.Minute)
	s.want(1, fsm.StatusActive)
}

// block makes a call wait until unblock is called.
func (s *stage) block(call string) (unblock func()) {
	open := make(chan struct{})
	s.disk.on(func(_ context.Context, made string) error {
		if made == call {
			<-open
		}
		return nil
	})
	return func() { close(open) }
}

func TestALiveServiceDoesNotStartBesideItsFailedSuccessor(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deployInHostPath()
		s.disk.on(hanging("Containers.CheckContainer"))
		s.compose(2, false, s.service("renamed", 1, nil, inHostPath))
		pass(time.Second)
		if got, want := s.running(), "shop/"+fsm.ChildID(id(2), "renamed"); got != want {
			t.Fatalf("%s runs, want %s", got, want)
		}
		defer s.hold("shop")() // delays the cleanup
		s.must(fsm.DeploymentCancel{ID: id(2)})
		pass(time.Second)
		if got, want := s.running(), "shop/"+fsm.ChildID(id(1), "db"); got != want || s.disk.overlapped["shop"] {
			t.Errorf("%s runs, want only %s", got, want)
		}
	})
}

func TestAStopWaitsForAStartOnAHostPath(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deployInHostPath()
		s.stop()
		s.disk.set(func() { clear(s.disk.containers) })
		unblock := s.block("Containers.EnsureContainer")
		s.start()
		synctest.Wait()
		s.must(fsm.ProjectStop{Project: "shop"})
		pass(time.Minute)
		if !s.f.State().Deployment(fsm.ChildID(id(1), "db")).Serves("n1") {
			t.Error("the service is reported as stopped while its container starts")
		}
		unblock()
		pass(time.Minute)
		s.wantRunning()
	})
}

func TestAStopDuringARetriedPlacementStopsItsContainer(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.imageElsewhere(1)
		s.disk.on(refusing("Containers.CheckContainer", func() bool { return true }))
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		release, err := s.agent.starts.Exclusive(t.Context(), startLock(s.get(1)), nil)
		if err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Minute)
		s.wantRunning(1)
		s.must(fsm.ProjectStop{Project: "shop"})
		release()
		pass(time.Minute)
		s.wantDone(r)
		s.wantRunning()
	})
}

func TestPlaceWaitsForAnEarlierRetirement(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.imageElsewhere(1)
		s.disk.failing("Containers.StopContainer", 3, errs.New(errs.DockerTimeout, "no response"))
		s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "shop", Deployment: id(1)})
		s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		s.wantRunning()
		pass(time.Minute)
		s.wantRunning(1)
	})
}

func TestAServiceThatWaitsForOthersIsRestarted(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.disk.on(hanging("Containers.WaitTask"))
		s.compose(1, false, s.service("db", 1, nil), s.service("migrate", 2, []string{"db"}))
		pass(time.Minute)
		db := "shop/" + fsm.ChildID(id(1), "db")
		if !strings.Contains(s.running(), db) {
			t.Fatalf("%s runs", s.running())
		}
		starts := s.disk.count("Containers.EnsureContainer")
		if pass(time.Minute); s.disk.count("Containers.EnsureContainer") != starts {
			t.Error("a running container was started again")
		}
		s.restartWith(func() {})
		if s.want(1, fsm.StatusRunning); !strings.Contains(s.running(), db) {
			t.Errorf("%q runs after a reboot", s.running())
		}
		s.disk.set(func() { delete(s.disk.containers, db) })
		if pass(time.Minute); strings.Contains(s.running(), db) {
			t.Error("repeated restarts hide a crash loop")
		}
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Minute)
		s.wantRunning()
	})
}
