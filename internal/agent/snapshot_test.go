package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/database/attach"
)

func withSchedule(s *fsm.Spec) { s.Snapshots.Every = 3_600_000 }

// failSnapshots restarts the agent at level 9 with snapshots that fail, and returns the number of attempts.
func (s *stage) failSnapshots(fail func(context.Context) error) *atomic.Int32 {
	var attempts atomic.Int32
	s.stop()
	s.snapshot = func(ctx context.Context, d *fsm.Deployment) ([]uint64, error) {
		if state := s.f.State(); len(state.VolumesBefore(state.Project(d.Project), d)) == 0 {
			return nil, nil
		}
		attempts.Add(1)
		if err := fail(ctx); err != nil {
			return nil, err
		}
		return []uint64{7}, nil
	}
	s.start()
	s.must(fsm.ClusterLevel{Level: fsm.Level9})
	return &attempts
}

func diskFull(context.Context) error { return errs.New(errs.Conflict, "not enough disk space") }

func (s *stage) wantSnapshotWarning(n int, text string) {
	s.t.Helper()
	if got := s.want(n, fsm.StatusActive).PhaseMetadata[fsm.MetadataSnapshotWarning]; !strings.Contains(got, text) {
		s.t.Errorf("the warning is %q, want %q", got, text)
	}
}

func TestDefaultSnapshotPrecedesMigrationsAndOnlyWarns(t *testing.T) {
	hangs := func(ctx context.Context) error {
		<-ctx.Done()
		return errs.New(errs.Conflict, "too slow")
	}
	for warning, fail := range map[string]func(context.Context) error{"not enough disk space": diskFull, "too slow": hangs} {
		onStage(t, nil, func(s *stage) {
			attempts := s.failSnapshots(fail)
			s.run(1, withVolume)
			pass(time.Minute)
			s.run(2, withVolume)
			pass(time.Minute)
			s.run(3, withVolume, withRelease(1), func(spec *fsm.Spec) { spec.Snapshots.Off = true })
			pass(time.Minute)
			s.finishTask(id(3), "")
			pass(time.Minute)
			if s.want(3, fsm.StatusActive); attempts.Load() != 0 {
				t.Fatal("a snapshot was requested without a migration, or although snapshots are off")
			}
			s.run(4, withVolume, withRelease(1))
			pass(6 * time.Minute)
			s.finishTask(id(4), "")
			pass(time.Minute)
			s.wantSnapshotWarning(4, warning)
		})
	}
}

func TestDefaultSnapshotPrecedesTheMigrationOfAnUnusedVolume(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.failSnapshots(diskFull)
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2)
		pass(time.Minute)
		s.run(3, withVolume, withRelease(1))
		pass(time.Minute)
		s.finishTask(id(3), "")
		pass(time.Minute)
		s.wantSnapshotWarning(3, "not enough disk space")
	})
}

func TestAMigrationDoesNotRunWithoutItsRequiredSnapshot(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	web, spec := fsmtest.Service("web", "1"), fsm.DefaultSpec()
	withVolume(&web.Spec)
	withSchedule(&spec)
	id := log.DeployServices(t, "shop", "n1", spec, web)
	next := *log.State().Workload(log.State().Deployment(id), "web")
	next.Status = fsm.StatusRunning
	withRelease(1)(&next.Spec)
	log.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeAway})
	a := New(Config{Node: "n1", Replica: log.FSM, Apps: Apps{Snapshot: func(context.Context, *fsm.Deployment) ([]uint64, error) { return nil, nil }}})
	if err := a.snapshotFirst(t.Context(), &next, &stepLog{}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("got %v, want a conflict", err)
	}
}

func TestASnapshotPrecedesTheMigrationOfAStart(t *testing.T) {
	for migrations := range 2 {
		log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
		log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
		web, start := fsmtest.Service("web", "1"), fsm.ProjectStart{ID: fsm.NewID(), Project: "shop"}
		withVolume(&web.Spec)
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web, fsmtest.Service("other", "1"))
		log.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"web"}})
		web.Input = "2"
		withRelease(migrations)(&web.Spec)
		log.DeployServices(t, "shop", "n1", fsm.DefaultSpec(), web, fsmtest.Service("other", "1"))
		log.Must(t, start, fsm.DeploymentStart{ID: start.ID, Builder: "n1", Targets: []string{"n1"}})

		snapshots := 0
		a := New(Config{Node: "n1", Replica: log.FSM, Apps: Apps{Snapshot: func(context.Context, *fsm.Deployment) ([]uint64, error) {
			snapshots++
			return nil, nil
		}}})
		err := a.snapshotFirst(t.Context(), log.State().Workload(log.State().Deployment(start.ID), "web"), &stepLog{})
		if err != nil || snapshots != migrations {
			t.Errorf("%d snapshots before %d migrations: %v", snapshots, migrations, err)
		}
	}
}

func TestDefaultSnapshotPrecedesANewDatabaseImage(t *testing.T) {
	for name, want := range map[string][]int{"mysql": {0, 0, 1}, "elasticsearch": {0, 0, 1}, "redis": {0, 1, 2}} { // another configuration can empty Redis
		checkSnapshotBeforeNewImage(t, name, want)
	}
}

func checkSnapshotBeforeNewImage(t *testing.T, name string, want []int) {
	onStage(t, nil, func(s *stage) {
		attempts := s.failSnapshots(func(context.Context) error { return nil })
		for i, version := range []int{1, 1, 2} {
			_, ref := s.version(version, false)
			image := fmt.Sprintf("docker.io/library/%s:8.%d", name, version)
			s.disk.set(func() { s.disk.registry[image] = ref })
			s.create(i+1, "shop", ofImage(image), appSpec(withVolume))
			pass(time.Minute)
			if s.want(i+1, fsm.StatusActive); int(attempts.Load()) != want[i] {
				t.Errorf("after deployment %d, there are %d snapshots", i+1, attempts.Load())
			}
		}
	})
}

func TestAConversionIsRecordedBeforeTheNewImageStarts(t *testing.T) {
	for tag, want := range map[string]bool{"8.4": true, "8.0.41": false, "5.7": false} {
		onStage(t, nil, func(s *stage) {
			s.failSnapshots(func(context.Context) error { return nil })
			for i, tag := range []string{"8.0.40", tag} {
				_, ref := s.version(i+1, false)
				s.disk.set(func() {
					s.disk.registry["docker.io/library/mysql:"+tag] = ref
					s.disk.check = func(c *appContainer) error { return sick(c, id(2)) }
				})
				s.create(i+1, "shop", ofImage("docker.io/library/mysql:"+tag), appSpec(withVolume))
				pass(time.Minute)
			}
			s.must(fsm.DeploymentCancel{ID: id(2)})
			if got := s.want(2, fsm.StatusCancelled).PhaseMetadata[fsm.MetadataConversion]; strings.Contains(got, "mysql:"+tag+" may have converted") != want {
				t.Errorf("for %s, the warning is %q", tag, got)
			}
		})
	}
}

func TestSnapshotPrecedesADatabaseThatReusesAVolume(t *testing.T) {
	const warns, fails = "warns", "fails"
	for name, c := range map[string]struct {
		policy                fsm.SnapshotPolicy
		older, deleted, fresh bool // the project predates the default policy, has no live deployment, or has no volume to reuse
		want                  string
	}{
		"default":            {want: warns},
		"older project":      {older: true, want: warns},
		"no live deployment": {deleted: true, want: warns},
		"schedule":           {policy: fsm.SnapshotPolicy{Every: 3_600_000}, want: fails},
		"off":                {policy: fsm.SnapshotPolicy{Off: true}},
		"new volume":         {policy: fsm.SnapshotPolicy{Every: 3_600_000}, fresh: true},
	} {
		t.Run(name, func(t *testing.T) {
			log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
			if c.older {
				log.Must(t, fsm.ProjectCreate{Name: "shop"})
			}
			log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
			if !c.deleted {
				log.DeployImage(t, "shop", "n1", appSpec(withVolume, func(s *fsm.Spec) { s.Snapshots = c.policy }))
			}
			if !c.fresh {
				log.Must(t, fsm.TrashAdd{Project: "shop", Name: "redis-data", Node: "n1", Reason: "found on the node"})
				log.Must(t, fsm.TrashRestore{Project: "shop", IDs: []string{log.State().Trash()[0].ID}})
			}
			db, err := attach.Define(attach.Options{Engine: fsm.EngineRedis})
			if err != nil {
				t.Fatal(err)
			}
			db.Spec.Env = sealed(db.Env)
			add := fsm.DatabaseAdd{ID: fsm.NewID(), Project: "shop", ReuseVolume: !c.fresh,
				Database: fsm.DatabaseChange{Service: db.Service, Engine: db.Engine, Variable: db.Variable, Image: &fsm.Image{Reference: "docker.io/library/" + db.Image}, Spec: db.Spec}}
			log.Must(t, add)

			var got string
			a := New(Config{Node: "n1", Replica: log.FSM, Apps: Apps{Snapshot: func(ctx context.Context, d *fsm.Deployment) ([]uint64, error) {
				log.Must(t, fsm.SnapshotOrder{Project: "shop", Deployment: d.ID})
				if v := log.State().VolumeSnapshot("shop", 1); v == nil || !slices.Contains(v.Volumes, "redis-data") {
					t.Errorf("the snapshot is %+v", v)
				}
				got += warns
				return nil, diskFull(ctx)
			}}})
			log.Run(t, add.ID, "n1", func(w *fsm.Deployment, _ *fsm.StepReport) {
				if w.Phase == fsm.PhaseCopyingFiles && a.snapshotFirst(t.Context(), w, &stepLog{}) != nil {
					got = fails
				}
			})
			if got != c.want {
				t.Errorf("a failed snapshot %q, want %q", got, c.want)
			}
		})
	}
}

func TestDefaultSnapshotPrecedesADatabaseOnDataFromTheTrash(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		onStage(t, nil, func(s *stage) {
			attempts := s.failSnapshots(func(context.Context) error { return nil })
			deploy := func(n, version int) {
				_, ref := s.version(version, false)
				image := fmt.Sprint("docker.io/library/mysql:8.", version)
				s.disk.set(func() { s.disk.registry[image] = ref })
				s.create(n, "shop", ofImage(image), appSpec(withVolume))
			}
			start := func(n int) {
				s.must(fsm.ProjectStart{ID: id(n), Project: "shop"})
				s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
			}
			stop := func() {
				s.must(fsm.ProjectStop{Project: "shop"})
				pass(time.Minute)
			}
			want := func(n int, snapshots int32) {
				t.Helper()
				pass(time.Minute)
				if s.want(n, fsm.StatusActive); attempts.Load() != snapshots {
					t.Errorf("stopped: %t: after deployment %d, there are %d snapshots", stopped, n, attempts.Load())
				}
			}
			deploy(1, 1)
			want(1, 0)
			stop()
			start(5)
			want(5, 0)
			s.must(fsm.ProjectDelete{Name: "shop"})
			pass(time.Minute)
			restore := fsm.TrashRestore{Project: "shop", IDs: []string{s.f.State().Trash()[0].ID}}
			if stopped {
				deploy(2, 2)
				want(2, 0)
				stop()
				s.must(restore)
				start(3)
			} else {
				s.must(restore)
				deploy(3, 2)
			}
			want(3, 1)
			if got := s.want(3, fsm.StatusActive).PhaseMetadata[fsm.MetadataSnapshot]; !strings.Contains(got, "restore shop --snapshot 7") {
				t.Errorf("the deployment's metadata names the snapshot as %q", got)
			}
			deploy(4, 2)
			want(4, 1)
		})
	}
}

func TestFailedSnapshotStopsADeploymentButNotARollback(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.failSnapshots(diskFull)
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2, withVolume)
		pass(time.Minute)
		s.run(3, withVolume, withSchedule)
		s.failed(3, errs.Conflict)
		s.must(fsm.DeploymentCancel{ID: id(3)})
	})
	onStage(t, nil, func(s *stage) {
		var full atomic.Bool
		s.failSnapshots(func(ctx context.Context) error {
			if full.Load() {
				return diskFull(ctx)
			}
			return nil
		})
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2, withVolume, withSchedule)
		pass(time.Minute)
		full.Store(true)
		s.must(fsm.DeploymentRollback{ID: id(3), Project: "shop"})
		s.must(fsm.DeploymentStart{ID: id(3), Builder: "n1", Targets: []string{"n1"}})
		pass(time.Minute)
		s.wantSnapshotWarning(3, "not enough disk space")
	})
}

func TestFailedSnapshotDoesNotStopAFirstDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.stop()
		s.snapshot = func(ctx context.Context, _ *fsm.Deployment) ([]uint64, error) { return nil, diskFull(ctx) }
		s.start()
		s.must(fsm.ClusterLevel{Level: fsm.Level9})
		s.run(1, withVolume, withSchedule)
		pass(time.Minute)
		s.wantSnapshotWarning(1, "not enough disk space")
	})
}

func TestAFailedMigrationNamesItsSnapshot(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.failSnapshots(func(context.Context) error { return nil })
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2, withVolume, withRelease(1))
		pass(time.Minute)
		s.finishTask(id(2), "exit code 1")
		pass(time.Minute)
		if f := s.get(2).Step(s.get(2).Phase, "n1").Failure; f == nil || !strings.HasSuffix(f.Hint, "kontiki volume restore shop --snapshot 7") {
			t.Errorf("the failure is %+v", f)
		}
	})
}
