package snapshotter

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// withDefaultSchedule returns a cluster whose project "db" has a volume on n1 and no snapshot settings.
func withDefaultSchedule(t *testing.T) *fsmtest.Log {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	log.DeployImage(t, "db", "n1", spec)
	return log
}

func TestDefaultSchedule(t *testing.T) {
	log := withDefaultSchedule(t)
	want := func(minutes fsm.Time, want bool) {
		t.Helper()
		if s := log.State(); due(s, s.Project("db"), "n1", s.LogTime+minutes*60_000) != want {
			t.Errorf("due after %d minutes is not %t", minutes, want)
		}
	}
	want(0, false)
	want(5, true)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	want(50, false)
	want(60, true)

	id := fsm.NewID()
	log.Must(t, fsm.ProjectStop{Project: "db"}, fsm.RestoreStart{ID: id, Project: "db", Snapshot: 1})
	for _, phase := range []fsm.RestorePhase{fsm.RestoreVerifying, fsm.RestoreStopping, fsm.RestoreWriting} {
		want(60, false)
		log.Must(t, fsm.RestoreReport{Project: "db", ID: id, Phase: phase})
	}
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 2).Ref(), Error: "the snapshot after the restore failed"})
	want(5, false)
	want(10, true)
}

func TestASlowSnapshotIsNotFollowedAtOnce(t *testing.T) {
	log := withDefaultSchedule(t)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	report := fsm.NewCommand(fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, "test")
	report.Time += 70 * 60_000
	log.Append(report)
	if s := log.State(); due(s, s.Project("db"), "n1", report.Time+4*60_000) || !due(s, s.Project("db"), "n1", report.Time+5*60_000) {
		t.Errorf("the next snapshot is not due five minutes after %+v", s.VolumeSnapshot("db", 1))
	}
}

func TestASnapshotWithAFutureDateDoesNotSuspendTheSchedule(t *testing.T) {
	log := withDefaultSchedule(t)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	corrected := log.State().LogTime - 24*3_600_000
	if s := log.State(); due(s, s.Project("db"), "n1", corrected) {
		t.Error("a snapshot is due while another is pending")
	}
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	if s := log.State(); !due(s, s.Project("db"), "n1", corrected) || due(s, s.Project("db"), "n1", s.LogTime-60_000) {
		t.Error("a snapshot must be due if the clock is set back by a day, but not by a minute")
	}
}

func TestASmallClockStepDoesNotDelayTheSnapshotsForAFailover(t *testing.T) {
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker},
		fsm.Node{ID: "n2", ClusterAddr: "n2:1", Engine: fsm.EngineDocker}, fsm.Node{ID: "n3", ClusterAddr: "n3:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level9}, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NodeStatus{ID: "n3", State: fsm.NodeReady})
	spec := fsm.DefaultSpec()
	spec.Container.Volumes, spec.Snapshots.Every, spec.Failover.MaxLoss = []fsm.Volume{{Name: "data", Path: "/data"}}, 60_000, 120_000
	log.DeployImage(t, "db", "n1", spec)
	log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
	log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
	if s := log.State(); due(s, s.Project("db"), "n1", s.LogTime) || !due(s, s.Project("db"), "n1", s.LogTime-60_000) {
		t.Error("a snapshot must be due only if the clock is set back")
	}
}

func TestScheduleCoversNewVolumesAtOnce(t *testing.T) {
	log := withDefaultSchedule(t)
	spec := log.State().ActiveOf(log.State().Project("db")).Spec
	for i, change := range []func(){
		func() {},
		func() {
			spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
		},
		func() {
			log.Must(t, fsm.VolumesReport{Project: "db", Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data"}}}, fsm.VolumeAcceptEmpty{Project: "db"})
		},
	} {
		change()
		log.DeployImage(t, "db", "n1", spec)
		isDue := func() bool { s := log.State(); return due(s, s.Project("db"), "n1", s.LogTime+firstDefaultDelay) }
		before := isDue()
		log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", uint64(i+1)).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
		if !before || isDue() {
			t.Errorf("change %d: due before the snapshot: %t, and after it: %t", i, before, isDue())
		}
	}
}

func TestDataFromTheTrashDoesNotWaitForItsFirstSnapshot(t *testing.T) {
	log := withDefaultSchedule(t)
	spec := log.State().ActiveOf(log.State().Project("db")).Spec
	isDue := func() bool { s := log.State(); return due(s, s.Project("db"), "n1", s.LogTime) }
	fresh := isDue()
	log.Must(t, fsm.ProjectDelete{Name: "db"})
	log.Must(t, fsm.TrashRestore{Project: "db", IDs: []string{log.State().Trash()[0].ID}})
	log.DeployImage(t, "db", "n1", spec)
	if fresh || !isDue() {
		t.Errorf("due for new volumes: %t, and for restored ones: %t", fresh, isDue())
	}
}

func TestSnapshotFailsIfItsDeploymentStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := withDefaultSchedule(t)
		m := &Snapshotter{Node: "n1", Replica: log.FSM, Propose: log.Propose}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := m.BeforeDeployment(ctx, log.State().ActiveOf(log.State().Project("db")))
		if v := log.State().VolumeSnapshot("db", 1); err == nil || v.Status != fsm.SnapshotFailed || v.Error != tooSlow {
			t.Errorf("got %v, and the snapshot %+v", err, v)
		}
	})
}

func TestADeploymentsSnapshotFollowsThePrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := fsmtest.NewReplicated(t, 3)
		d := log.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "v1", "v1"))
		const standby = "n2"
		log.Protect(standby, "n3")
		m := &Snapshotter{Node: "n1", Replica: log.FSM, Propose: log.Propose}
		var numbers []uint64
		var err error
		go func() { numbers, err = m.BeforeDeployment(t.Context(), d) }()
		synctest.Wait()
		log.Fence()
		log.Promote(standby)
		time.Sleep(2 * retryDelay)
		v := log.State().VolumeSnapshot("shop", log.State().Project("shop").LastSnapshot)
		if v.Node != standby || v.Deployment != d.ID {
			t.Fatalf("the last snapshot is %+v", v)
		}
		log.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
		time.Sleep(2 * retryDelay)
		if synctest.Wait(); err != nil || !slices.Equal(numbers, []uint64{v.Number}) {
			t.Errorf("got the snapshots %v, %v", numbers, err)
		}
	})
}

func TestADeploymentSnapshotsADatabaseThatJoinsAnotherVolume(t *testing.T) {
	for _, complete := range []bool{false, true} {
		log := fsmtest.NewSharingNode(t, fsm.SnapshotPolicy{})
		log.Fence()
		log.Promote("n2")
		log.Repair()
		id := log.Create()
		order := func() (volumes []string) {
			var created fsm.SnapshotsCreated
			if err := log.Append(fsm.NewCommand(fsm.SnapshotOrder{Project: "shop", Deployment: id}, "test"))[0].Decode(&created); err != nil {
				t.Fatal(err)
			}
			for _, n := range created.Numbers {
				v := log.State().VolumeSnapshot("shop", n)
				if volumes = append(volumes, fmt.Sprint(n, v.Volumes)); complete && v.Status == fsm.SnapshotPending {
					log.Must(t, fsm.SnapshotReport{Ref: v.Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
				}
			}
			return volumes
		}
		order()
		log.Fence()
		log.Promote("n1")
		want := map[bool]string{false: "1 [uploads], 3 [data]", true: "1 [uploads], 2 [data]"}[complete]
		if got := strings.Join(order(), ", "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestScheduleBacksOffWhileThePauseIsTooLong(t *testing.T) {
	log := withDefaultSchedule(t)
	for i, step := range []struct {
		exceeded bool
		minutes  fsm.Time
	}{{true, 10}, {true, 60}, {true, 360}, {true, 360}, {false, 10}, {false, 10}} {
		log.Must(t, fsm.SnapshotOrder{Project: "db", Node: "n1"})
		log.Must(t, fsm.SnapshotReport{Ref: log.State().VolumeSnapshot("db", uint64(i+1)).Ref(), Error: "failed", PauseExceeded: step.exceeded})
		s := log.State()
		if at := s.LogTime + step.minutes*60_000; due(s, s.Project("db"), "n1", at-60_000) || !due(s, s.Project("db"), "n1", at) {
			t.Errorf("failure %d is not retried after %d minutes", i+1, step.minutes)
		}
	}
}

// The snapshot before a deployment has no base of a database that the deployment starts.
func TestTheSnapshotBeforeADeploymentDoesNotCoverANewVolume(t *testing.T) {
	for _, manual := range []bool{false, true} {
		log := withDefaultSchedule(t)
		create := func(b fsm.Body) {
			log.Must(t, b)
			s := log.State()
			log.Must(t, fsm.SnapshotReport{Ref: s.VolumeSnapshot("db", s.Project("db").LastSnapshot).Ref(), Root: "sha256:" + strings.Repeat("a", 64)})
		}
		isDue := func() bool { s := log.State(); return due(s, s.Project("db"), "n1", s.LogTime) }
		log.Must(t, fsm.TrashAdd{Project: "db", Name: "files", Node: "n1", Reason: "found on the node"})
		log.Must(t, fsm.TrashRestore{Project: "db", IDs: []string{log.State().Trash()[0].ID}})
		create(fsm.SnapshotOrder{Project: "db", Node: "n1"})
		if create(fsm.SnapshotOrder{Project: "db", Deployment: log.State().Project("db").Active}); isDue() {
			t.Error("a snapshot is due although the deployment adds no volume")
		}

		spec := fsm.DefaultSpec()
		spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}, {Name: "files", Path: "/files"}}
		log.DeployImage(t, "db", "n1", spec)
		create(fsm.SnapshotOrder{Project: "db", Deployment: log.State().Project("db").Active})
		if v := log.State().VolumeSnapshot("db", 3); !covers(v, []string{"data", "files"}) || !isDue() {
			t.Errorf("no snapshot is due after the deployment's, which has %v", v.Volumes)
		}
		if manual {
			create(fsm.SnapshotCreate{Project: "db"})
		} else {
			create(fsm.SnapshotOrder{Project: "db", Node: "n1"})
		}
		if isDue() {
			t.Errorf("a snapshot is still due after another one (manual: %t)", manual)
		}
	}
}
