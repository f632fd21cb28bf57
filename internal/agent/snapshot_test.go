package agent

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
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
		return nil, fail(ctx)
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

func TestDefaultSnapshotPrecedesANewDatabaseImage(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		attempts := s.failSnapshots(func(context.Context) error { return nil })
		for i, version := range []int{1, 1, 2} {
			_, ref := s.version(version, false)
			image := fmt.Sprint("docker.io/library/mysql:8.", version)
			s.disk.set(func() { s.disk.registry[image] = ref })
			s.create(i+1, "shop", ofImage(image), appSpec(withVolume))
			pass(time.Minute)
			if s.want(i+1, fsm.StatusActive); int(attempts.Load()) != version-1 {
				t.Errorf("after deployment %d, there are %d snapshots", i+1, attempts.Load())
			}
		}
	})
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
