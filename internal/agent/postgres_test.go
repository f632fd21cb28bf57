package agent

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/fault"
	"kontiki/internal/database/failover"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// anyPostgres accepts every image.
type anyPostgres struct{ engine.Postgres }

func (anyPostgres) CheckPostgresImage(context.Context, *fsm.Deployment, *fsm.Deployment, map[string]string) error {
	return nil
}

func (anyPostgres) FindSupervisor(context.Context, *fsm.Deployment) (engine.Supervisor, error) {
	return engine.Supervisor{}, errors.ErrUnsupported
}

func databaseAgent(r *fsmtest.Replicated, node string) *Agent {
	seal := func(_ context.Context, _, value string) (fsm.Sealed, error) {
		return fsm.Sealed{Key: "k1", Box: []byte(value)}, nil
	}
	return New(Config{Node: node, Replica: r, Proposer: r, Logger: slog.New(slog.DiscardHandler), Apps: Apps{Postgres: anyPostgres{}, SealSecret: seal}})
}

// startDatabase runs a deployment until a node is about to start the database, and returns that workload.
func startDatabase(r *fsmtest.Replicated, mode fsm.PostgresMode, input string) (db *fsm.Deployment) {
	r.Advance(r.Create(), fsmtest.PostgresServices(mode, "1", input), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		db = w
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	return db
}

func TestAGroupIsCreatedAndDissolvedOnceDespiteFaults(t *testing.T) {
	for _, point := range []string{"agent.database.before", "agent.database.after"} {
		r := fsmtest.NewReplicated(t, 3)
		for _, mode := range []fsm.PostgresMode{fsm.PostgresReplicated, ""} {
			a, db := databaseAgent(r, "n1"), startDatabase(r, mode, "1")
			if err := fault.Arm(point+"=error", t.TempDir()); err != nil {
				t.Fatal(err)
			}
			first, second := a.claimDatabase(t.Context(), db), a.claimDatabase(t.Context(), db)
			_ = fault.Arm("", "") // disarming cannot fail
			if !errors.Is(first, fault.ErrInjected) || second != nil || (r.Group() == nil) != (mode == "") {
				t.Fatalf("%s, mode %q: the attempts returned %v and %v, and the group is %+v", point, mode, first, second, r.Group())
			}
			r.Advance(db.Parent, nil, nil)
		}
	}
}

func TestThePrimarysNodeWaitsForTheStandbysAndTheSwitchover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		db, done := startDatabase(r, fsm.PostgresReplicated, "2"), make(chan error, 1)
		go func() {
			a := databaseAgent(r, "n1")
			done <- a.awaitTurn(t.Context(), db, nil, &stepLog{logger: a.cfg.Logger})
		}()
		waits := func(when string) {
			t.Helper()
			if synctest.Wait(); len(done) > 0 {
				t.Fatalf("the node proceeds %s: %v", when, <-done)
			}
		}
		pass(2 * switchoverWait)
		waits("before the standbys")
		r.Advance(db.Parent, nil, func(_ *fsm.Deployment, next fsm.StepReport) bool { return next.Node == "n1" })
		waits("while it has the primary")
		r.Fence()
		waits("while the new primary may need its member")
		r.Promote("n2")
		if synctest.Wait(); len(done) == 0 || <-done != nil {
			t.Fatal("the node does not proceed after the switchover")
		}
	})
}

func TestTheNextMemberWaitsUntilAStandbyHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, member := fsmtest.NewReplicated(t, 3), &fakeMember{}
		a, db, done := databaseAgent(r, "n2"), startDatabase(r, fsm.PostgresReplicated, "1"), make(chan bool, 1)
		a.cfg.Apps.Postgres = member
		finishes := func(replayed, flushed uint64) bool {
			member.set(failover.Report{Ready: true, Position: fsm.WALPosition{Timeline: 1, LSN: replayed}, Lag: flushed - replayed})
			pass(4 * memberPoll)
			return len(done) > 0
		}
		finishes(10, 100)
		go func() {
			a.awaitCatchUp(t.Context(), db)
			done <- true
		}()
		if finishes(10, 100) || finishes(90, 110) || !finishes(110, 115) {
			t.Fatal("the node does not wait for the primary's previous position")
		}
	})
}

func TestOnlyALongOutageEndsTheOrderOfAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		db, done := startDatabase(r, fsm.PostgresReplicated, "2"), make(chan error, 1)
		go func() {
			a := databaseAgent(r, "n3")
			done <- a.awaitTurn(t.Context(), db, nil, &stepLog{logger: a.cfg.Logger})
		}()
		waits := func(when string) {
			t.Helper()
			if pass(switchoverWait * 2 / 3); len(done) > 0 {
				t.Fatalf("the node proceeds %s: %v", when, <-done)
			}
		}
		r.Fence()
		waits("during a failover")
		r.Promote("n1")
		waits("before its turn")
		r.Must(t, fsm.HealthNote{Deployment: r.Workload("db").ID, Status: fsm.HealthUnknown})
		waits("while the health is unknown")
		if pass(switchoverWait / 2); len(done) == 0 || <-done != nil {
			t.Fatal("the node does not proceed, although the deployment may be the fix")
		}
	})
}

// memberTurn is a node in awaitTurn, after the nodes before it have updated their members.
type memberTurn struct {
	*fsmtest.Replicated
	t     *testing.T
	db    *fsm.Deployment
	ready atomic.Value // the nodes whose members are ready, separated by spaces
	done  chan error
}

func startTurn(t *testing.T, node, ready string) *memberTurn {
	x := &memberTurn{Replicated: fsmtest.NewReplicated(t, 3), t: t, done: make(chan error, 1)}
	x.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	x.Protect("n2", "n3")
	x.db = startDatabase(x.Replicated, fsm.PostgresReplicated, "2")
	x.Advance(x.db.Parent, nil, func(_ *fsm.Deployment, next fsm.StepReport) bool { return next.Node == node })
	x.ready.Store(ready)
	a := databaseAgent(x.Replicated, node)
	a.cfg.Apps.ReadyMembers = func(context.Context, *fsm.DatabaseGroup) []string { return strings.Fields(x.ready.Load().(string)) }
	go func() { x.done <- a.awaitTurn(t.Context(), x.db, nil, &stepLog{logger: a.cfg.Logger}) }()
	return x
}

func (x *memberTurn) want(when string, after time.Duration, proceeds bool) {
	x.t.Helper()
	if pass(after); (len(x.done) > 0) != proceeds || proceeds && <-x.done != nil {
		x.t.Fatalf("%s: want the node to proceed: %t", when, proceeds)
	}
}

func TestAStandbyWaitsForTheOtherStandbyOfAnUpdate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startTurn(t, "n3", "n1 n3")
		x.want("while the updated standby restarts", switchoverWait/2, false)
		x.ready.Store("n1 n2 n3")
		x.want("once it is ready", memberPoll, true)

		x = startTurn(t, "n3", "n1 n3")
		x.want("before the limit", switchoverWait-time.Second, false)
		x.want("at the limit", time.Second, true)

		startTurn(t, "n3", "n1").want("with its own member down", 0, true)
	})
}

func TestAFailoverDuringTheWaitForAStandbyChangesTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startTurn(t, "n3", "n1 n3")
		x.want("while the updated standby restarts", time.Second, false)
		x.Fence()
		x.ready.Store("")
		x.want("during the failover", time.Second, false)
		x.Promote("n3")
		x.ready.Store("n1 n2 n3")
		x.want("as the primary, before the last standby", 2*switchoverWait, false)
	})
}

func TestTheFormerPrimaryWaitsForTheOtherStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := startTurn(t, "n1", "n1 n2")
		x.want("before the switchover", time.Second, false)
		x.Fence()
		x.Promote("n2")
		x.want("while the other standby is down", switchoverWait/2, false)
		x.ready.Store("n1 n2 n3")
		x.want("once it is ready", memberPoll, true)
	})
}

func TestAnUnavailableDatabaseIsUpdatedWithinAShortDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 3)
		settings := r.State().Settings()
		settings.Deadlines = map[fsm.Phase]fsm.Millis{fsm.PhaseCopyingFiles: 20_000}
		r.Must(t, fsm.SettingsPut{From: r.State().Cluster().ModifyIndex, Settings: settings})
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		r.Protect("n2", "n3")
		r.Fence()
		db, a := startDatabase(r, fsm.PostgresReplicated, "2"), databaseAgent(r, "n1")
		ctx, cancel := context.WithTimeout(t.Context(), settings.Deadlines[fsm.PhaseCopyingFiles].Std())
		defer cancel()
		if err := a.awaitTurn(ctx, db, nil, &stepLog{logger: a.cfg.Logger}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestAStoppedDatabaseStartsOnAllNodesAtOnce(t *testing.T) {
	r, id := fsmtest.NewReplicated(t, 3), fsm.NewID()
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Must(t, fsm.ProjectStop{Project: "shop"})
	r.Repair()
	r.Must(t, fsm.ProjectStart{ID: id, Project: "shop"})
	r.Advance(id, nil, func(w *fsm.Deployment, _ fsm.StepReport) bool {
		if r.State().UpdatesInTurn(w) {
			t.Errorf("the nodes take turns for %s in %s", w.DisplayName(), w.Phase)
		}
		return false
	})
}

func TestANewPasswordForAnUnsupervisedDatabaseIsReported(t *testing.T) {
	services := func(password string) []fsm.Service {
		all := fsmtest.PostgresServices("", "1", password)
		all[1].Image, all[1].Spec.Env = &fsm.Image{Reference: "postgres:17"}, map[string]fsm.Sealed{"POSTGRES_PASSWORD": {Key: "k1", Box: []byte(password)}}
		return all
	}
	for _, restored := range []bool{false, true} {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(services("first"))
		if restored {
			r.Must(t, fsm.SnapshotCreate{Project: "shop"})
			r.Must(t, fsm.SnapshotReport{Ref: r.State().VolumeSnapshot("shop", 1).Ref(), Root: "sha256:" + strings.Repeat("a", 64)}, fsm.ProjectStop{Project: "shop"})
			r.Repair()
			r.Must(t, fsm.RestoreStart{ID: fsm.NewID(), Project: "shop", Snapshot: 1})
			for at := r.State().Project("shop").Restore; at.Active(); at = r.State().Project("shop").Restore {
				r.Must(t, fsm.RestoreReport{Project: "shop", ID: at.ID, Phase: at.Phase})
			}
		}
		var db *fsm.Deployment
		r.Advance(r.Create(), services("second"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
			db = w
			return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
		})
		a := databaseAgent(r, "n1")
		a.cfg.Apps.Secrets, a.cfg.Apps.Mask = plainSecrets{}, func([]string) func(string) string { return strings.Clone }
		log := &stepLog{logger: a.cfg.Logger}
		err := a.checkPostgresVariables(t.Context(), db, log)
		if w := r.State().Project("shop").VolumeWriters["data"]; err != nil || w.Restored != restored || !strings.Contains(log.metadata[fsm.MetadataDatabaseWarning], "ALTER ROLE") {
			t.Errorf("with data from %+v, the warnings are %q: %v", w, log.metadata, err)
		}
	}
}

// plainSecrets decrypts values that are not encrypted.
type plainSecrets struct{ Secrets }

func (plainSecrets) Env(_ context.Context, sealed map[string]fsm.Sealed) (map[string]string, error) {
	env := map[string]string{}
	for name, value := range sealed {
		env[name] = string(value.Box)
	}
	return env, nil
}

// movedData is an engine on which no new image finds the database.
type movedData struct{ anyPostgres }

func (movedData) CheckDataDirectory(context.Context, *fsm.Deployment, *fsm.Deployment, map[string]string, map[string]string) error {
	return errs.New(errs.Conflict, "no database")
}

func TestTheDataDirectoryOfABuiltImageIsChecked(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices("", "1", "1"))
	a := databaseAgent(r, "n1")
	a.cfg.Apps.Postgres, a.cfg.Apps.Secrets, a.cfg.Apps.Mask = movedData{}, plainSecrets{}, func([]string) func(string) string { return strings.Clone }
	if err := a.checkPostgresVariables(t.Context(), startDatabase(r, "", "2"), &stepLog{logger: a.cfg.Logger}); errs.CodeOf(err) != errs.Conflict {
		t.Errorf("got %v", err)
	}
}

func TestANewDataDirectoryInAHostPathIsReported(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	services := func(dir string) []fsm.Service {
		all := fsmtest.PostgresServices("", "1", dir)
		db := &all[1]
		db.Image, db.Spec.Env = &fsm.Image{Reference: "postgres:17"}, map[string]fsm.Sealed{"PGDATA": {Key: "k1", Box: []byte(dir)}}
		db.Spec.Container.Volumes, db.Spec.Container.Runtime.Mounts = nil, []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/pg", Target: "/var/lib/postgresql/data"}}
		return all
	}
	r.Deploy(fsmtest.PostgresServices("", "1", "1")[:1])
	r.Must(t, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/pg"})
	r.Deploy(services("/var/lib/postgresql/data"))
	var db *fsm.Deployment
	r.Advance(r.Create(), services("/var/lib/postgresql/data/new"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		db = w
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	a := databaseAgent(r, "n1")
	a.cfg.Apps.Secrets, a.cfg.Apps.Mask = plainSecrets{}, func([]string) func(string) string { return strings.Clone }
	log := &stepLog{logger: a.cfg.Logger}
	if err := a.checkPostgresVariables(t.Context(), db, log); err != nil || !strings.Contains(log.metadata[fsm.MetadataVolumeWarning], "PGDATA has changed") {
		t.Errorf("the warnings are %q: %v", log.metadata, err)
	}
}

type containerEngine = engine.Containers

// failingCheck has a running container whose health check fails.
type failingCheck struct {
	containerEngine
	all []inventory.ContainerState
}

func (failingCheck) ExpectedContainer(context.Context, *fsm.Deployment) (inventory.ContainerOrder, error) {
	return inventory.ContainerOrder{}, nil
}

func (f failingCheck) Containers(context.Context, ...string) ([]inventory.ContainerState, error) {
	return f.all, nil
}

func (failingCheck) CheckContainer(context.Context, *fsm.Deployment) (bool, error) {
	return false, errs.New(errs.Unhealthy, "too many clients")
}

func TestAPrimaryGetsAllItsRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		a, db := databaseAgent(r, "n1"), r.Workload("db")
		all := []inventory.ContainerState{{Project: "shop", Deployment: db.ID, Image: db.Artifact.Image.ID, Running: true, Started: time.Now().Add(-time.Hour)}}
		a.cfg.Apps.Containers = failingCheck{all: all}
		for _, want := range []bool{true, false} {
			if c, _ := a.appHealth(t.Context(), db, all, time.Now()); c.Health != fsm.HealthUnhealthy || c.Busy || c.Retrying != want {
				t.Errorf("the container is %+v", c)
			}
			time.Sleep(time.Hour)
		}
	})
}
