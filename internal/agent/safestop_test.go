package agent

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

func TestAHiddenContainerIsNeitherReplacedNorReportedAsStopped(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.run(1, withVolume)
		var running atomic.Bool
		running.Store(true)
		hidden := s.get(1).Instances[0].Container
		s.adjustApps = func(a *Apps) {
			a.HasProcesses = func(id string) (bool, error) { return id == hidden && running.Load(), nil }
		}
		s.restartWith(func() {})
		s.wantRunning()

		s.run(2, withVolume)
		if f := s.failed(2, errs.Conflict); !strings.Contains(f.Message, "Docker no longer lists it") {
			t.Errorf("the failure is %+v", f)
		}
		s.must(fsm.DeploymentCancel{ID: id(2)})
		pass(time.Minute)
		s.wantRunning()
		if s.agent.stopApp(t.Context(), "shop", id(1), s.get(1), 0) == nil {
			t.Error("the stop has succeeded")
		}

		running.Store(false)
		pass(2 * time.Minute)
		s.wantRunning(1)
	})
}

func TestARedisThatHasIgnoredItsDumpDoesNotGoLive(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.adjustApps = func(a *Apps) { a.IgnoredKeys = func(context.Context, *fsm.Deployment) (int, error) { return 3, nil } }
		s.restartWith(func() {})
		const redis = "docker.io/library/redis:7"
		_, image := s.version(1, false)
		s.disk.set(func() { s.disk.registry[redis] = image })
		s.create(1, "shop", ofImage(redis), appSpec(withVolume))
		s.want(1, fsm.StatusActive) // it replaces no server
		s.create(2, "shop", ofImage(redis), appSpec(withVolume))
		if f := s.failed(2, errs.Conflict); f.Transient || !strings.Contains(f.Message, "without the 3 keys") {
			t.Errorf("the failure is %+v", f)
		}
	})
}

func TestOnlyAKillAfterAFailedSaveIsALoss(t *testing.T) {
	full := errors.New("no space")
	for _, c := range []struct {
		unsaved      error
		killed, lost bool
		unlisted     bool // the engine fails to list the containers for the preparation
		unhealthy    bool // a repair stops it
	}{{unsaved: full, killed: true, lost: true}, {unsaved: full}, {killed: true}, {unlisted: true}, {unsaved: full, killed: true, lost: true, unhealthy: true}} {
		onStage(t, nil, func(s *stage) {
			s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
			var held, lost, stopped atomic.Bool
			s.adjustApps = func(a *Apps) {
				a.BeforeStop = func(context.Context, *fsm.Deployment) (func(), error) {
					held.Store(true)
					return func() { held.Store(false) }, c.unsaved
				}
				a.LostMemory = func(*fsm.Deployment, error) { lost.Store(true) }
			}
			s.restartWith(func() {})
			const redis = "docker.io/library/redis:7"
			_, image := s.version(1, false)
			s.disk.set(func() { s.disk.registry[redis] = image })
			s.create(1, "shop", ofImage(redis), appSpec(withVolume))
			s.want(1, fsm.StatusActive)
			s.disk.on(func(ctx context.Context, call string) error {
				if call == "Containers.StopContainer" && held.Load() {
					if stopped.Store(true); c.killed {
						engine.Killed(ctx)
					}
				}
				return nil
			})
			if c.unlisted {
				s.disk.on(func(context.Context, string) error { return errs.New(errs.DockerTimeout, "no response") })
				_, release := s.agent.prepareStop(t.Context(), s.get(1))
				if !held.Load() {
					t.Error("the stop is not prepared")
				}
				release()
				return
			}
			if c.unhealthy {
				s.look(inventory.Query{})
				s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
				pass(time.Hour)
				s.orderOf("n1", fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
			} else {
				s.must(fsm.ProjectStop{Project: "shop"})
			}
			pass(time.Hour)
			if !stopped.Load() || held.Load() || lost.Load() != c.lost {
				t.Errorf("%+v: stopped while prepared: %t, not released: %t, lost: %t", c, stopped.Load(), held.Load(), lost.Load())
			}
		})
	}
}
