package agent

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// MeasureVolume implements Containers.
func (a apps) MeasureVolume(ctx context.Context, v engine.VolumeRef) (u volume.Usage, err error) {
	err = a.d.call(ctx, "Containers.MeasureVolume", func() {
		if slices.Contains(a.d.written, v.Name) {
			u.Entries = 1
		}
	})
	return u, err
}

// ExportVolume implements Containers.
func (apps) ExportVolume(context.Context, engine.VolumeRef, io.Writer) error {
	return errors.ErrUnsupported
}

// PurgeVolume implements Containers.
func (apps) PurgeVolume(context.Context, engine.VolumeRef) error { return errors.ErrUnsupported }

func TestFailedDeploymentKeepsVolumeThatMayHaveContent(t *testing.T) {
	for name, prepare := range map[string]func(s *stage){
		"written": func(s *stage) { s.disk.set(func() { s.disk.written = []string{"data"} }) },
		"unknown": func(s *stage) {
			s.disk.failing("Containers.MeasureVolume", 1, errs.New(errs.DockerTimeout, "no answer"))
		},
	} {
		for _, level := range []fsm.Level{fsm.Level8, fsm.Level9} {
			t.Run(name, func(t *testing.T) {
				onStage(t, nil, func(s *stage) {
					s.must(fsm.ClusterLevel{Level: level})
					s.disk.on(hanging("Containers.CheckContainer"))
					s.run(1, withVolume)
					prepare(s)
					s.must(fsm.DeploymentCancel{ID: id(1)})
					pass(time.Second)
					s.wantVolumes("shop/data of " + id(1))
					if recorded := s.f.State().HasVolumeData("shop", "data", "n1", 0); recorded != (level == fsm.Level9) {
						t.Errorf("at level %d, recorded is %t", level, recorded)
					}
				})
			})
		}
	}
}

func TestFailedDeploymentKeepsVolumeThatAnImportWrites(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(1, withVolume)
		unblock := s.block("Containers.MeasureVolume")
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		s.must(fsm.VolumeImport{ID: id(2), Project: "shop", Volume: "data", Node: "n1", To: "n1", Root: digestOf([]byte("archive"))})
		unblock()
		pass(time.Second)
		s.wantVolumes("shop/data of " + id(1))
	})
}

func TestFailedDeploymentKeepsVolumeWithTheNameOfADeletedOne(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume)
		s.must(fsm.ProjectStop{Project: "shop"})
		pass(time.Second)
		s.must(fsm.VolumeDelete{Project: "shop", Name: "data"})
		s.disk.set(func() { s.disk.volumes, s.disk.written = nil, []string{"data"} })
		s.disk.on(hanging("Containers.CheckContainer"))
		s.run(2, withVolume)
		s.disk.set(func() { s.disk.volumes[0].Generation = 1 })
		s.must(fsm.DeploymentCancel{ID: id(2)})
		pass(time.Second)
		if !s.f.State().HasVolumeData("shop", "data", "n1", 1) {
			t.Error("the new volume is not recorded")
		}
	})
}

func TestDeletedProjectKeepsItsVolumesInTheTrash(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume)
		s.disk.set(func() { // a volume that the state does not list, such as that of a job
			s.disk.volumes = append(s.disk.volumes, engine.Volume{Project: "shop", Deployment: id(1), Index: s.disk.volumes[0].Index, Name: "reports"})
		})
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Second)
		s.wantVolumes("shop/data of "+id(1), "shop/reports of "+id(1))
		if trash := s.f.State().Trash(); len(trash) != 2 {
			t.Errorf("the trash has %d entries", len(trash))
		}
	})
}

func TestDeletedProjectKeepsTheSourceFoldersOfAnEarlierVersion(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume)
		s.disk.set(func() { s.disk.copies, s.disk.copied = []engine.FilesCopy{{Project: "shop", Owner: id(1)}}, 2 })
		s.must(fsm.ProjectDelete{Name: "shop"})
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 3 {
			t.Errorf("the trash has %d entries, want the volume and two folders", len(trash))
		}
	})
}

func TestASourceFolderNeverReplacesARestoredOne(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume)
		const name = "source-web-0123abcd"
		s.must(fsm.TrashAdd{Project: "shop", Name: name, Node: "n1", Index: s.f.State().Project("shop").CreateIndex})
		s.must(fsm.TrashRestore{Project: "shop", IDs: []string{s.f.State().Trash()[0].ID}})
		s.disk.set(func() {
			s.disk.copies, s.disk.copied = []engine.FilesCopy{{Project: "shop", Owner: id(1), Folders: map[int]fsm.SavedFolder{0: {Volume: name}}}}, 1
		})
		s.run(2, withVolume)
		pass(time.Minute)
		if trash := s.f.State().Trash(); len(trash) != 1 || trash[0].Name == name {
			t.Errorf("the trash has %+v", trash)
		}
	})
}

// A restore waits for the services to stop, and must work on a full disk.
func TestUnsavedSourceFolderDoesNotBlockAStop(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume)
		s.disk.set(func() {
			s.disk.copies = []engine.FilesCopy{{Project: "shop", Owner: id(9), Folders: map[int]fsm.SavedFolder{0: {Volume: "source-web"}}}}
		})
		s.must(fsm.ProjectStop{Project: "shop"})
		pass(2 * time.Second)
		if d := s.f.State().Deployment(id(1)); len(d.Instances) > 0 {
			t.Errorf("the deployment still runs on %v", d.Instances)
		}
	})
}

// A volume move stops a service on one node and starts it on another, without retiring it again on the first.
func TestSourceFolderIsSavedOnceItsServiceRunsElsewhere(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.must(fsm.NodeDrain{ID: "n1"})
		web := fsmtest.Service("web", "1")
		web.Spec.Container.Compose = &fsm.Compose{Files: digestOf([]byte("files")), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/www", Shared: id(9)}}}
		s.f.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), web)
		s.must(fsm.ProjectStop{Project: "shop"})
		for r := range s.f.State().PendingRepairs("n2") {
			s.must(fsm.RepairReport{ID: r.ID, Node: r.Node, Attempt: r.Attempt})
		}
		s.disk.set(func() {
			s.disk.copies, s.disk.copied = []engine.FilesCopy{{Project: "shop", Owner: id(9), Folders: map[int]fsm.SavedFolder{0: {Volume: "source-site"}}}}, 1
		})
		s.stop()
		s.start()
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 0 {
			t.Fatalf("the copy of a stopped service is in the trash: %v", trash)
		}
		s.must(fsm.ProjectStart{ID: id(2), Project: "shop"})
		s.must(fsm.DeploymentStart{ID: id(2), Builder: "n2", Targets: []string{"n2"}})
		for range 20 {
			for d := range s.f.State().DeploymentsIn(fsm.StatusRunning) {
				for _, r := range fsmtest.ServiceReports(d, nil) {
					s.must(r)
				}
			}
		}
		s.want(2, fsm.StatusActive)
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 1 || trash[0].Node != "n1" {
			t.Errorf("the trash has %v, want the copy on n1", trash)
		}
	})
}

func TestSourceFolderIsSavedIfItsServiceWasSupersededMeanwhile(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.must(fsm.NodeDrain{ID: "n1"})
		s.stop()
		web := fsmtest.Service("web", "1")
		web.Spec.Container.Compose = &fsm.Compose{Files: digestOf([]byte("files")), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/www", Shared: id(9)}}}
		s.f.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), web)
		s.f.DeployServices(t, "shop", "n2", fsm.DefaultSpec(), fsmtest.Service("web", "2"))
		s.disk.set(func() {
			s.disk.copies, s.disk.copied = []engine.FilesCopy{{Project: "shop", Owner: id(9), Folders: map[int]fsm.SavedFolder{0: {Volume: "source-site"}}}}, 1
		})
		s.start()
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 1 || trash[0].Node != "n1" {
			t.Errorf("the trash has %v, want the copy on n1", trash)
		}
	})
}

func TestSourceFolderIsSavedOnceItsLastDeploymentHasFailedElsewhere(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.must(fsm.NodeDrain{ID: "n1"})
		web := fsmtest.Service("web", "1")
		web.Spec.Container.Compose = &fsm.Compose{Files: digestOf([]byte("files")), Mounts: []fsm.Mount{{Type: fsm.MountTree, Source: "site", Target: "/www", Shared: id(9)}}}
		s.must(fsm.DeploymentCreate{ID: id(1), Project: "shop", Create: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n2"},
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf([]byte("source")), Size: 5, Format: "tar"}})
		s.must(fsm.DeploymentStart{ID: id(1), Builder: "n2", Targets: []string{"n2"}})
		for s.f.State().Workload(s.f.State().Deployment(id(1)), "web") == nil {
			s.must(fsmtest.ServiceReports(s.f.State().Deployment(id(1)), []fsm.Service{web})[0])
		}
		s.disk.set(func() {
			s.disk.copies, s.disk.copied = []engine.FilesCopy{{Project: "shop", Owner: id(9), Folders: map[int]fsm.SavedFolder{0: {Volume: "source-site"}}}}, 1
		})
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 0 {
			t.Fatalf("the copy of a running deployment is in the trash: %v", trash)
		}
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		if trash := s.f.State().Trash(); len(trash) != 1 || trash[0].Node != "n1" {
			t.Errorf("the trash has %v, want the copy on n1", trash)
		}
	})
}

func TestADeploymentWarnsOfANewVolumeWhoseDataIsInTheTrash(t *testing.T) {
	for _, clusterWide := range []bool{false, true} {
		onStage(t, nil, func(s *stage) {
			s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
			s.must(fsm.TrashAdd{Project: "shop", Name: "data", Node: "n1", Reason: fsm.TrashedLeftover})
			for n, want := range []bool{clusterWide, false} { // the second deployment has the first one's volume
				reference, _ := s.version(n+1, false)
				s.must(fsm.DeploymentCreate{ID: id(n + 1), Project: "shop", Create: true, Spec: appSpec(withVolume), Source: ofImage(reference), ClusterWide: clusterWide})
				s.must(fsm.DeploymentStart{ID: id(n + 1), Builder: "n1", Targets: []string{"n1"}})
				s.want(n+1, fsm.StatusActive)
				if got := s.get(n + 1).Warnings(); strings.Contains(strings.Join(got, " "), "list them with kontiki volume trash list shop") != want {
					t.Errorf("with a cluster role: %t; deployment %d warns %q", clusterWide, n+1, got)
				}
			}
		})
	}
}
