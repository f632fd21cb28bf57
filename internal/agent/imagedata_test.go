package agent

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// The data of an image are the project's from level 4 on: also those of the container that runs by then, which is taken over by the next
// version. The old container stops first, and the log says so.
func TestTheNextVersionTakesOverTheImagesData(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.declares = []string{"/data"} })
		s.run(1)
		s.want(1, fsm.StatusActive)
		s.disk.failing("Images.Volumes", 3, errs.New(errs.DockerError, "it is busy"))
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Minute)
		if s.get(1).Undescribed() {
			t.Fatalf("nobody says what the image declares\n%s", s.log.String())
		}
		s.wantVolumes("shop/image.data of " + id(1))
		s.run(2)
		s.want(2, fsm.StatusActive)
		pass(time.Minute)
		s.wantRunning(2)
		s.wantVolumes("shop/image.data of " + id(1))
		s.wantLog(2, fsm.PhasePullingSource, "the image declares volumes at /data: their data is kept across deployments; the old container is stopped before the new one starts, within stop_grace (10s)")
		s.wantLog(2, fsm.PhasePullingSource, "files that later images add at these paths are hidden by the volumes; if containers need them, set image_volumes: fresh")
		s.wantLog(2, fsm.PhaseCopyingFiles, "stopping the container of deployment "+id(1)+" first")
		s.disk.set(func() {
			if s.disk.overlapped["shop"] {
				t.Error("two containers had the data at a time")
			}
		})
		s.run(3, func(spec *fsm.Spec) { spec.Container.ImageVolumes = fsm.ImageVolumesFresh })
		pass(time.Minute)
		s.want(3, fsm.StatusActive)
		s.wantLog(3, fsm.PhasePullingSource, "each container starts with fresh data from the image")
		s.wantVolumes("shop/image.data of " + id(1))
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Minute)
		s.wantVolumes()
	})
}

// A container from before is mended with what it has, though its deployment has no volumes yet.
func TestWhatIsMendedKeepsTheImagesData(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.declares = []string{"/data"} })
		s.run(1)
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Second)
		s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1), Object: fsm.ObjectContainer, Reason: "test"})
		pass(time.Second)
		s.wantVolumes("shop/image.data of " + id(1))
	})
}

// The data of what serves are the project's as soon as it is known that there are some, without anything having to stop.
func TestTheDataOfWhatServesAreTakenOver(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.declares = []string{"/data"} })
		s.run(1)
		s.disk.failing("Containers.KeepData", 2, errs.New(errs.DockerError, "it is busy"))
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Minute)
		s.wantVolumes("shop/image.data of " + id(1))
	})
}

// An engine that is slow to say what images declare does not keep blobs from being copied, and a report that is refused is not repeated.
func TestDescribingImagesHoldsUpNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.failing("Images.Volumes", 1000, errs.New(errs.DockerError, "it is busy"))
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Second / 2)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second/4)
		defer cancel()
		for range s.agent.cfg.Jobs / 8 { // every place is free
			if _, err := s.agent.locks.Shared(ctx, rand.Text(), s.agent.copies); err != nil {
				t.Fatal(err)
			}
		}
	})
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() {
			for i := range 300 {
				s.disk.declares = append(s.disk.declares, fmt.Sprint("/data/", i))
			}
		})
		s.run(1)
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Hour)
		if n := s.disk.count("Images.Volumes"); n != 1 {
			t.Errorf("the engine was asked %d times", n)
		}
	})
}

// Whatever stops a container from before level 4 first, its data are the project's by then: also while nobody has told the state yet what
// its image declares, and when the next version keeps none or is a site.
func TestNoStopTakesTheImagesData(t *testing.T) {
	for _, described := range []bool{true, false} {
		for name, stop := range map[string]func(s *stage){
			"it is ill": func(s *stage) {
				s.disk.set(func() { s.disk.containers["shop/"+id(1)].answers, s.disk.http = "500", true })
				pass(time.Hour)
				s.order(fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
			},
			"the next version begins anew": func(s *stage) {
				s.run(2, func(spec *fsm.Spec) { spec.Container.ImageVolumes = fsm.ImageVolumesFresh })
			},
			"the next version is a site": func(s *stage) { s.deploy(2, "shop") },
			"another node serves it": func(s *stage) {
				r := s.orderOf("n2", fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
				s.must(fsm.RepairReport{ID: r.ID, Node: "n2", Attempt: 1, Instance: fsm.Instance{Node: "n2", Endpoint: "there"}})
				s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
				s.must(fsm.NodeDrain{ID: "n1"})
				s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "shop", Deployment: id(1)})
			},
		} {
			t.Run(fmt.Sprint(name, described), func(t *testing.T) {
				onStage(t, nil, func(s *stage) {
					s.disk.set(func() { s.disk.declares = []string{"/data"} })
					s.run(1)
					if !described {
						s.disk.failing("Images.Volumes", 1, errs.New(errs.DockerError, "it is busy"))
					}
					s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
					if described {
						pass(time.Second)
					}
					stop(s)
					pass(10 * time.Minute)
					s.wantVolumes("shop/image.data of " + id(1))
					s.disk.set(func() {
						if len(s.disk.stops) == 0 || len(s.disk.lost) > 0 && s.disk.lost[0] == "shop/"+id(1) {
							t.Errorf("stopped: %q, with its data: %q", s.disk.stops, s.disk.lost)
						}
					})
				})
			})
		}
	}
}
