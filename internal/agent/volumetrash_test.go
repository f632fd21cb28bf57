package agent

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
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
