package agent

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
)

func (s *stage) wantVolumes(want ...string) {
	s.t.Helper()
	var got []string
	s.disk.set(func() {
		for _, v := range s.disk.volumes {
			got = append(got, fmt.Sprintf("%s/%s of %s", v.Project, v.Name, v.Deployment))
		}
	})
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.t.Fatalf("there are the volumes %q, want %q\n%s", got, want, s.log.String())
	}
}

func withCache(s *fsm.Spec) {
	s.Container.Volumes = append(s.Container.Volumes, fsm.Volume{Name: "cache", Path: "/cache"})
}

// The volumes of a failed deployment are removed with it, except those that another deployment uses.
func TestVolumesOfFailedDeployments(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(1, withVolume)
		s.wantVolumes("shop/data of " + id(1))
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		s.wantVolumes()
		s.disk.on(nil)
		s.run(2, withVolume)
		s.want(2, fsm.StatusActive)
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(3, withVolume, withCache)
		s.wantVolumes("shop/cache of "+id(3), "shop/data of "+id(2))
		s.must(fsm.DeploymentCancel{ID: id(3)})
		pass(time.Second)
		s.wantVolumes("shop/data of " + id(2))
	})
}

// A deployment that is queued or has not reached this node starts with a new volume. It has no data in one that another
// deployment left behind.
func TestVolumesThatAWaitingDeploymentNames(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(1, withVolume)
		reference, _ := s.version(2, false)
		s.must(fsm.DeploymentCreate{ID: id(2), Project: "shop", Spec: appSpec(withVolume), Source: ofImage(reference)})
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		s.wantVolumes()
	})
}

// A deployment that has started on this node may have data in the volumes, so they are kept, whichever deployment
// created them. They are removed with the last deployment that fails, and kept permanently if one succeeds.
func TestVolumesThatAnotherDeploymentHas(t *testing.T) {
	for name, end := range map[string]func(s *stage){
		"failed": func(s *stage) {
			s.must(fsm.DeploymentCancel{ID: id(2)})
			pass(time.Second)
			s.wantVolumes()
		},
		"worked": func(s *stage) {
			for s.get(2).Status == fsm.StatusRunning {
				s.must(s.reportOfN2(2))
			}
			s.want(2, fsm.StatusActive)
			s.disk.on(hanging("Containers.CheckContainer"))
			s.run(3, withCache)
			s.wantVolumes("shop/cache of "+id(3), "shop/data of "+id(1))
			s.must(fsm.DeploymentCancel{ID: id(3)})
			pass(time.Second)
			s.wantVolumes("shop/data of " + id(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.disk.on(hanging("Containers.CheckContainer"))
				s.run(1, withVolume)
				s.disk.failing("Containers.RemoveImages", 1, errs.New(errs.DockerTimeout, "no answer"))
				s.must(fsm.DeploymentCancel{ID: id(1)})
				reference, _ := s.version(2, false)
				twice := func(s *fsm.Spec) { s.Replicas, s.Container.Overlap = 2, true }
				s.must(fsm.DeploymentCreate{ID: id(2), Project: "shop", Spec: appSpec(withVolume, twice), Source: ofImage(reference)})
				s.must(fsm.DeploymentStart{ID: id(2), Builder: "n1", Targets: []string{"n1", "n2"}})
				pass(time.Second)
				s.wantVolumes("shop/data of " + id(1))
				end(s)
			})
		})
	}
}

// Only the deleted project's data is removed. A new project with the same name starts with empty volumes and keeps
// them, in whatever order the node does the work.
func TestVolumesOfADeletedProject(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		s.want(1, fsm.StatusActive)
		reference, _ := s.version(2, false)
		s.create(2, "other", ofImage(reference), appSpec(withVolume))
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Second)
		s.wantVolumes("other/data of " + id(2))
		s.run(3, withVolume)
		s.want(3, fsm.StatusActive)
		s.stop()
		s.must(fsm.ProjectDelete{Name: "shop"})
		s.run(4, withVolume)
		s.start()
		synctest.Wait()
		pass(time.Minute)
		s.want(4, fsm.StatusActive)
		s.wantVolumes("other/data of "+id(2), "shop/data of "+id(4))
	})
}

// A container that starts after its deployment was stopped creates a volume that no report of an instance records.
func TestTheVolumeOfALateStartIsReported(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.run(1, withVolume)
		pass(time.Second)
		s.must(fsm.ProjectStop{Project: "shop"})
		pass(time.Minute)
		s.must(fsm.VolumeDelete{Project: "shop", Name: "data"})
		late := engine.Volume{Project: "shop", Deployment: id(1), Index: s.get(1).CreateIndex, Name: "data", Generation: 1}
		s.disk.set(func() { s.disk.volumes = append(s.disk.volumes, late) })
		s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "shop", Deployment: id(1)})
		pass(time.Minute)
		if !s.f.State().HasVolumeData("shop", "data", "n1", 1) {
			t.Errorf("the state does not list the volume: %+v", s.f.State().Project("shop"))
		}
	})
}

// The volume of one failed deployment may be kept for the next. If that one's cleanup does not remove it, it is reported.
func TestTheVolumeOfTwoFailedDeploymentsIsReported(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.disk.on(hanging("Containers.CheckContainer"))
		for n := 1; n <= 2; n++ {
			s.run(n, withVolume)
			s.must(fsm.DeploymentCancel{ID: id(n)})
			pass(time.Minute)
		}
		left := engine.Volume{Project: "shop", Deployment: id(1), Index: s.get(1).CreateIndex, Name: "data"}
		s.disk.set(func() { s.disk.volumes = []engine.Volume{left} })
		if s.f.State().HasVolumeData("shop", "data", "n1", 0) {
			t.Fatal("the state already lists the volume")
		}
		err := s.agent.reportStrayVolumes(t.Context(), &fsm.Repair{Kind: fsm.RepairCleanup, Project: "shop", Deployment: id(2)})
		if err != nil || !s.f.State().HasVolumeData("shop", "data", "n1", 0) {
			t.Errorf("the state does not list the volume: %v", err)
		}
	})
}

// After the state was restored, the node finds volumes that later operations had created.
func TestVolumesThatAreNewerThanTheStateAreRecorded(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.run(1, withVolume)
		pass(time.Second)
		s.stop()
		created := s.f.State().Project("shop").CreateIndex
		s.disk.set(func() {
			s.disk.volumes = append(s.disk.volumes, engine.Volume{Project: "shop", Deployment: id(1), Index: created, Name: "data", Generation: 1},
				engine.Volume{Project: "shop", Deployment: engine.StageOwner + "moved", Index: created, Name: "uploads"},
				engine.Volume{Project: "shop", Deployment: id(2), Index: created + 100, Name: "cache"},
				engine.Volume{Project: "shop", Index: created, Name: "manual"},
				engine.Volume{Project: "shop", Index: created - 1, Name: "predecessor"})
		})
		s.disk.failing("Containers.RemoveVolumes", 2, errs.New(errs.Unavailable, "the engine is starting"))
		s.start()
		pass(5 * time.Minute)
		p := s.f.State().Project("shop")
		if len(p.Volumes) != 3 || len(p.StaleVolumes) != 1 || p.StaleVolumes[0].Generation != 1 || !p.StaleVolumes[0].Untracked() {
			t.Errorf("the project has the volumes %+v and the stale volumes %+v", p.Volumes, p.StaleVolumes)
		}
	})
}

// The search can fall between the saving of a shared source folder and its trash entry, which a record of the volume would prevent.
func TestASavedSourceFolderIsNotAnUntrackedVolume(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.must(fsm.NodeDrain{ID: "n1"})
		s.stop()
		web := fsmtest.Service("web", "1")
		web.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
		web.Spec.Container.Compose = &fsm.Compose{Files: digestOf([]byte("files")), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/www", Shared: id(9)}}}
		s.f.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), web)
		index := s.f.State().Index
		s.disk.set(func() {
			s.disk.volumes = []engine.Volume{{Project: "shop", Deployment: id(9), Index: index, Name: "source-site"},
				{Project: "shop", Deployment: id(8), Index: index, Name: "unknown"}}
		})
		s.start()
		pass(2 * time.Minute)
		if now := s.f.State(); now.HasVolumeData("shop", "source-site", "n1", 0) || !now.HasVolumeData("shop", "unknown", "n1", 0) {
			t.Errorf("the project has the volumes %+v", now.Project("shop").Volumes)
		}
	})
}
