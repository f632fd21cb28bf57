package agent

import (
	"context"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/inventory"
)

// exit makes the container of deployment n exit, as a reboot does.
func (s *stage) exit(n int) {
	s.disk.set(func() {
		c := s.disk.containers["shop/"+id(n)]
		c.Running, c.State = false, "exited"
	})
}

func TestOnlyTheRecoveryOfADisplacedContainerIsReported(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		s.disk.on(hanging("Containers.StopContainer"))
		s.run(2, withVolume)
		s.wantInventory()
		s.must(fsm.HealthNote{Deployment: id(1), Status: fsm.HealthUnknown, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthUnknown}}})
		s.wantInventory(whole(1, "shop"))
		s.exit(1)
		if r := s.look(inventory.Query{}); len(r.Holdings) != 0 || len(r.Interrupted) != 1 {
			t.Errorf("the report is %+v", r)
		}
	})
}

// delaySnapshots makes deployments wait for their snapshot until proceed is called.
func (s *stage) delaySnapshots() (proceed func()) {
	open := make(chan struct{})
	s.failSnapshots(func(ctx context.Context) error {
		select {
		case <-open:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	return func() { close(open) }
}

func TestALiveContainerIsRestartedUntilItsReplacementStopsIt(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		proceed := s.delaySnapshots()
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2, withVolume, withRelease(1))
		s.exit(1)
		pass(20 * time.Second)
		s.wantRunning(1)

		s.stop()
		s.exit(1)
		s.start()
		pass(time.Second)
		s.wantRunning(1)

		proceed()
		pass(time.Minute)
		s.stop()
		s.start()
		pass(time.Minute)
		s.wantRunning(2) // the release command
		s.finishTask(id(2), "")
		pass(time.Minute)
		if s.want(2, fsm.StatusActive); s.disk.overlapped["shop"] {
			t.Error("both ran at the same time")
		}
	})
}

// The new container may have run and be gone, which leaves no trace in the state.
func TestALiveContainerThatItsReplacementHasStoppedIsNotRestarted(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Containers.EnsureContainer" {
				return errs.New(errs.Invalid, "cannot start")
			}
			return nil
		})
		s.run(2, withVolume)
		s.failed(2, errs.Invalid)
		s.stop()
		s.disk.on(nil)
		s.start()
		pass(time.Minute)
		s.wantRunning()
	})
}

func TestALiveContainerIsNotRestartedOnceAMigrationMayHaveRun(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.delaySnapshots()
		s.run(1, withVolume)
		pass(time.Minute)
		s.run(2, withVolume, withRelease(1))
		s.must(fsm.TaskReport{Deployment: id(2), Node: "n1", Running: true})
		s.exit(1)
		pass(time.Minute)
		s.wantRunning()
	})
}

func TestALiveContainerIsNotRestartedOnDataThatAnotherNewServiceUses(t *testing.T) {
	for volume, want := range map[string]bool{"data": false, "other": true} {
		atLevel8(t, func(s *stage) {
			mount := func(spec *fsm.Spec) { spec.Container.Volumes = []fsm.Volume{{Name: volume, Path: "/data"}} }
			s.compose(1, false, s.service("web", 1, nil, withVolume))
			s.want(1, fsm.StatusActive)
			s.disk.on(hanging("Containers.StopContainer"))
			s.compose(2, false, s.service("web", 2, nil, withVolume), s.service("worker", 2, nil, mount))
			state := s.f.State()
			if got := s.agent.awaitsReplacement(state, state.Deployment(fsm.ChildID(id(1), "web"))); got != want {
				t.Errorf("with a new service on volume %s, the container may restart: %t", volume, got)
			}
		})
	}
}

func TestAMemberMayBeRestartedWhileItWaitsForItsTurn(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	db := startDatabase(r, fsm.PostgresReplicated, "2")
	r.Advance(db.Parent, nil, func(_ *fsm.Deployment, next fsm.StepReport) bool { return next.Node == "n3" })
	for node, want := range map[string]bool{"n1": true, "n2": false, "n3": true} {
		if got := databaseAgent(r, node).awaitsReplacement(r.State(), r.Workload("db")); got != want {
			t.Errorf("the old member on %s may restart: %t", node, got)
		}
	}
}

func TestAReplacementThatFailsItsCheckDoesNotStandIn(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		s.compose(1, false, s.service("db", 1, nil, withVolume))
		pass(time.Minute)
		s.disk.on(hanging("Containers.WaitTask"))
		s.compose(2, false, s.service("db", 2, nil, withVolume), s.service("migrate", 3, []string{"db"}))
		pass(time.Minute)
		for _, answer := range []string{"", "too many clients", ""} {
			s.disk.set(func() { s.disk.http, s.disk.containers["shop/"+fsm.ChildID(id(2), "db")].answers = true, answer })
			pass(time.Minute)
			if got := s.look(inventory.Query{}).Interrupted; (len(got) == 1) != (answer != "") {
				t.Errorf("with the error %q, %v are interrupted", answer, got)
			}
		}
	})
}

func TestANodeThatAnUpdateHasLeftOutKeepsItsNewMember(t *testing.T) {
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	db := startDatabase(r, fsm.PostgresReplicated, "2")
	r.Advance(db.Parent, nil, func(_ *fsm.Deployment, next fsm.StepReport) bool { return next.Node == "n3" })
	r.Must(t, fsm.DeploymentAssign{ID: db.ID, Phase: fsm.PhaseCopyingFiles, Builder: "n3", Targets: []string{"n3"}, Reason: "away"})
	for node, updated := range map[string]bool{"n1": false, "n2": true} {
		a := databaseAgent(r, node)
		if old, next := !a.mustNotStart(r.Workload("db")), a.waitsHere(r.State().Deployment(db.ID)); old == updated || next != updated {
			t.Errorf("%s restarts the old member: %t, and the new one: %t", node, old, next)
		}
	}
}
