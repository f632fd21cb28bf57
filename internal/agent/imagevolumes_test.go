package agent

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// From level 4, data in an image's volumes belongs to the project. The next deployment also takes over the data of a
// container that was already running. The old container stops first, and the log says so.
func TestNextDeploymentAdoptsImageVolumes(t *testing.T) {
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
		s.wantLog(2, fsm.PhasePullingSource, "the image declares volumes at /data: their data is kept across deployments; the old container is stopped before the new one starts, and is given 10s to exit (stop_grace)")
		s.wantLog(2, fsm.PhasePullingSource, "the volumes hide any files that newer images add at these paths; to discard their data and use the image's files, set image_volumes: fresh")
		s.wantLog(2, fsm.PhaseCopyingFiles, "stopping the container of deployment "+id(1)+" first")
		s.disk.set(func() {
			if s.disk.overlapped["shop"] {
				t.Error("two containers had the data at a time")
			}
		})
		s.run(3, func(spec *fsm.Spec) { spec.Container.ImageVolumes = fsm.ImageVolumesFresh })
		pass(time.Minute)
		s.want(3, fsm.StatusActive)
		s.wantLog(3, fsm.PhasePullingSource, "data written there is lost when the container is replaced")
		s.wantVolumes("shop/image.data of " + id(1))
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Minute)
		s.wantVolumes("shop/image.data of " + id(1))
		if s.f.State().TrashEntryOf("shop", "image.data", "n1", 0) == nil {
			t.Error("the volume is not in the trash")
		}
	})
}

// Repairing a container created before level 4 keeps its data, although its deployment lists no volumes yet.
func TestRepairKeepsImageVolumes(t *testing.T) {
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

func TestServicesDoNotReplaceAContainerWithoutItsData(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.disk.set(func() { s.disk.declares = []string{"/data"} })
		s.run(1)
		s.disk.set(func() { s.disk.declares = nil })
		s.compose(2, false, s.service("web", 2, nil))
		pass(time.Minute)
		web := s.f.State().Deployment(fsm.ChildID(id(2), "web"))
		if i := slices.IndexFunc(web.Steps, func(x fsm.Step) bool { return x.Failure != nil }); i < 0 || !strings.Contains(web.Steps[i].Failure.Message, "without the existing data") {
			t.Errorf("the service is %s in %s: %+v", web.Status, web.Phase, web.Steps)
		}
	})
}

// The project adopts the live container's data as soon as it is known to exist, without stopping the container.
func TestLiveDeploymentDataIsAdopted(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.declares = []string{"/data"} })
		s.run(1)
		s.disk.failing("Containers.AdoptImageVolumes", 2, errs.New(errs.DockerError, "it is busy"))
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Minute)
		s.wantVolumes("shop/image.data of " + id(1))
	})
}

// An engine that is slow to report an image's volumes does not block blob copies, and a rejected report is not
// repeated.
func TestDescribingImagesHoldsUpNothing(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.failing("Images.Volumes", 1000, errs.New(errs.DockerError, "it is busy"))
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		pass(time.Second / 2)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second/4)
		defer cancel()
		for range s.agent.cfg.Jobs / 8 { // every job slot is free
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

// The project adopts the data of a container created before level 4 before anything stops it. This also holds if the
// image's volumes are not yet recorded in the state, and if the next deployment has no volumes or is a site.
func TestStoppingKeepsImageVolumes(t *testing.T) {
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
				s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
				s.must(fsm.NodeDrain{ID: "n1"})
				s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "shop", Deployment: id(1)})
			},
		} {
			t.Run(fmt.Sprint(name, described), func(t *testing.T) {
				onStage(t, nil, func(s *stage) {
					s.disk.set(func() { s.disk.declares = []string{"/data"} })
					s.run(1)
					if name == "another node serves it" { // once the volume is recorded, the only replica stays with it
						r := s.orderOf("n2", fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
						s.must(fsm.RepairReport{ID: r.ID, Node: "n2", Attempt: 1, Instance: fsm.Instance{Node: "n2", Endpoint: "there"}})
					}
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

func TestRedisKeepsItsDataIfItsImageDeclaresNoVolume(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		_, ref := s.version(1, false)
		s.disk.set(func() { s.disk.registry["docker.io/valkey/valkey:8"] = ref })
		s.create(1, "shop", ofImage("docker.io/valkey/valkey:8"), appSpec())
		s.want(1, fsm.StatusActive)
		if got := s.get(1).Spec.Container.ImageData(); len(got) != 1 || got[0].Path != "/data" {
			t.Errorf("the volumes are %+v", got)
		}
	})
}

func TestOnlyImageVolumesWithoutAMountAreReportedAsLost(t *testing.T) {
	d := new(fsm.Deployment)
	d.Spec, d.Artifact = appSpec(withVolume), &fsm.Artifact{Image: &fsm.ImageRef{}}
	d.Spec.Container.ImageVolumes = fsm.ImageVolumesFresh
	for want, declared := range map[string][]string{"": {"/data"}, "the image declares volumes at /cache: data written there is lost when the container is replaced": {"/cache", "/data"}} {
		d.Artifact.Image.Declares = fsm.Declared(declared)
		if got := strings.Join(describeVolumes(d), "\n"); got != want {
			t.Errorf("%v: got %q, want %q", declared, got, want)
		}
	}
}
