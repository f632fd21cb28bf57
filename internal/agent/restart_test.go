package agent

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/inventory"
)

// An order to restart replaces an unhealthy container once, and leaves a healthy one alone.
func TestRestart(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		order := fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)}
		s.wantDone(s.order(order))
		if n := s.disk.count("Containers.StopContainer"); n != 0 {
			t.Errorf("what is well was stopped %d times", n)
		}
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].answers, s.disk.http = "500", true })
		pass(time.Hour)
		r := s.order(order)
		pass(time.Second)
		if r = s.repair(r.ID); r.State != fsm.StepDone {
			t.Fatalf("the repair is %+v", r)
		}
		if n := s.disk.count("Containers.StopContainer"); n != 1 {
			t.Errorf("it was stopped %d times", n)
		}
		s.wantRunning(1)
	})
}

// A restart would begin a database's recovery again, so one that takes longer than the repairs' backoff would never end.
func TestADatabaseIsNotRestartedWhileItMayBeRecovering(t *testing.T) {
	for _, image := range []string{"redis:8", "mysql:8.4", "mongo:8", "elasticsearch:8.15.0"} {
		checkRecovery(t, "docker.io/library/"+image)
	}
}

func checkRecovery(t *testing.T, image string) {
	onStage(t, nil, func(s *stage) {
		var importing atomic.Bool
		s.agent.cfg.Apps.Importing = func(string) bool { return importing.Load() }
		_, ref := s.version(1, false)
		s.disk.set(func() { s.disk.registry[image] = ref })
		s.create(1, "shop", ofImage(image), appSpec(withVolume))
		s.want(1, fsm.StatusActive)
		s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
		pass(time.Hour)
		for _, want := range []bool{true, false} {
			importing.Store(want)
			if c := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings[0].Container; c.Health != fsm.HealthUnhealthy || c.Busy != want {
				t.Errorf("with importing = %t, the container is %+v", want, c)
			}
		}
		for range 2 { // the second time, it has passed no check since its start
			r := s.orderOf("n1", fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
			pass(time.Hour)
			s.wantDone(s.repair(r.ID))
			if n := s.disk.count("Containers.StopContainer") + s.disk.count("Containers.HaltContainer"); n != 1 {
				t.Errorf("it was stopped %d times", n)
			}
		}
	})
}

// A repair must not delete the streams that a broker has outside volumes, and the deployment warns that other operations do.
func TestADataStoreWithoutAVolumeIsRestartedInPlace(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		const image = "docker.io/library/nats:2"
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		_, ref := s.version(1, false)
		s.disk.set(func() { s.disk.registry[image] = ref })
		s.create(1, "shop", ofImage(image), appSpec())
		s.want(1, fsm.StatusActive)
		if got := s.get(1).PhaseMetadata[fsm.MetadataVolumeWarning]; !strings.Contains(got, "has no volume") {
			t.Errorf("the warning is %q", got)
		}
		s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
		pass(time.Hour)
		s.orderOf("n1", fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
		pass(time.Hour)
		if halts, removals := s.disk.count("Containers.HaltContainer"), s.disk.count("Containers.StopContainer"); halts != 1 || removals != 0 {
			t.Errorf("the container was stopped %d times and removed %d times", halts, removals)
		}
		s.wantRunning(1)
	})
}

func TestADatabaseThatHangsAcrossARestartOfTheAgentIsRestarted(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*appContainer)
		stops  int
	}{
		"the same start":    {func(*appContainer) {}, 1},
		"another start":     {func(c *appContainer) { c.Started = time.Now() }, 0},
		"another container": {func(c *appContainer) { c.Container = "other" }, 0},
	} {
		onStage(t, nil, func(s *stage) {
			s.stop()
			s.checksDir = filepath.Join(t.TempDir(), "checks")
			s.start()
			const image = "docker.io/library/redis:8"
			_, ref := s.version(1, false)
			s.disk.set(func() { s.disk.registry[image] = ref })
			s.create(1, "shop", ofImage(image), appSpec(withVolume))
			s.want(1, fsm.StatusActive)
			s.look(inventory.Query{})
			pass(time.Hour)
			s.stop()
			db := s.disk.containers["shop/"+id(1)]
			started := db.Started
			s.disk.set(func() { s.disk.check = func(c *appContainer) error { return sick(c, id(1)) } })
			s.start()
			pass(time.Second)
			s.disk.set(func() {
				db.Started = started // the fake restarts a running container when the agent resumes it
				c.change(db)
			})
			pass(time.Hour)
			if got := s.look(inventory.Query{}).Holdings[0].Container; got.Health != fsm.HealthUnhealthy || got.Busy != (c.stops == 0) {
				t.Errorf("%s: the container is %+v", name, got)
			}
			for range 2 { // the second time, it has passed no check since its start
				r := s.orderOf("n1", fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
				pass(time.Hour)
				if s.wantDone(s.repair(r.ID)); s.disk.count("Containers.StopContainer") != c.stops {
					t.Errorf("%s: it was stopped %d times", name, s.disk.count("Containers.StopContainer"))
				}
			}
			s.disk.set(func() { s.disk.check = nil })
			s.create(2, "shop", ofImage(image), appSpec(withVolume))
			pass(time.Minute)
			s.want(2, fsm.StatusActive)
			s.look(inventory.Query{})
			if files, err := os.ReadDir(s.checksDir); len(files) != 1 || files[0].Name() != id(2) {
				t.Errorf("%s: after another deployment, the files are %v: %v", name, files, err)
			}
		})
	}
}

// A container that is paused while its volumes are copied is not reported as unhealthy.
func TestCopiedContainerIsNotUnhealthy(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		for copied, want := range map[bool]int{false: 1, true: 0} {
			s.disk.set(func() {
				c := s.disk.containers["shop/"+id(1)]
				c.State, c.Running, c.Copied = "paused", false, copied
			})
			if got := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings; len(got) != want {
				t.Errorf("copied %t: the node says %+v", copied, got)
			}
		}
	})
}

func pausedUntil(resumed time.Time) func(context.Context, string, time.Time) bool {
	return func(_ context.Context, project string, since time.Time) bool {
		return project == "shop" && since.Before(resumed)
	}
}

func TestAHealthCheckThatOverlapsASnapshotDoesNotCount(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].answers, s.disk.http = "500", true })
		resumed := time.Now().Add(time.Minute)
		s.agent.cfg.Apps.PausedSince = pausedUntil(resumed)
		if got := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings; len(got) != 0 {
			t.Errorf("during the pause, the node reports %+v", got[0].Container)
		}
		pass(time.Minute)
		if got := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings; len(got) != 1 || got[0].Container.Health != fsm.HealthUnhealthy {
			t.Errorf("after the pause, the node reports %+v", got)
		}
	})
}

// A new container that fails its checks is reported as starting, unless it has already passed one.
func TestStartingContainer(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		health := func() fsm.HealthStatus {
			c := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings[0].Container
			return c.Health
		}
		if got := health(); got != fsm.HealthHealthy {
			t.Errorf("it is %s", got)
		}
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].answers, s.disk.http = "500", true })
		if got := health(); got != fsm.HealthUnhealthy {
			t.Errorf("one that has worked is %s", got)
		}
		pass(time.Minute)
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].Started = time.Now() })
		if got := health(); got != fsm.HealthStarting {
			t.Errorf("one that was started again is %s", got)
		}
		pass(s.get(1).Spec.Health.StartPeriod.Std())
		if got := health(); got != fsm.HealthUnhealthy {
			t.Errorf("after its start period it is %s", got)
		}
	})
}

// The inventory reports a container whose name, image, configuration or network differs from what was ordered.
func TestContainersThatDifferFromTheirSpec(t *testing.T) {
	for name, spoil := range map[string]func(c *appContainer){
		"renamed":       func(c *appContainer) { c.Name = "other" },
		"another image": func(c *appContainer) { c.Image = "sha256:other" },
		"another spec":  func(c *appContainer) { c.Config = "other" },
		"cut off":       func(c *appContainer) { c.CutOff = true },
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.run(1)
				s.disk.set(func() { spoil(s.disk.containers["shop/"+id(1)]) })
				c := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings[0].Container
				if c.AsSpec || c.Reason == "" || (c.Health == fsm.HealthHealthy) == (name == "cut off") {
					t.Errorf("it is %+v", c)
				}
			})
		})
	}
	onStage(t, nil, func(s *stage) { // if the expected configuration is unknown, no difference is reported
		s.run(1)
		s.disk.failing("Containers.ContainerOrder", 1, errs.New(errs.ImageMissing, "the image is gone"))
		if c := s.look(inventory.Query{Projects: []string{"shop"}}).Holdings[0].Container; !c.AsSpec {
			t.Errorf("it is %+v", c)
		}
	})
}

// A drained node stops a site once other nodes serve it. The order also removes the replica from the state.
func TestRetireOfADrainedSite(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		pass(time.Second)
		err := s.agent.retire(context.Background(), &fsm.Repair{ID: "r", Project: "blog", Deployment: id(1)}, &fsm.RepairReport{})
		if err != nil {
			t.Fatal(err)
		}
		s.wantDisk(served(1, "blog")...)
		other := fsm.Instance{Node: "n2", Endpoint: "there"}
		r := s.orderOf("n2", fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		s.must(fsm.RepairReport{ID: r.ID, Node: "n2", Attempt: 1, Instance: other})
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.must(fsm.NodeDrain{ID: "n1"})
		retired := s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "blog", Deployment: id(1)})
		s.wantDisk(served(1, "blog")...) // for nodes that still route here
		pass(time.Second)
		s.wantDone(s.repair(retired.ID))
		s.wantDisk()
	})
}

// orderOf orders a repair of a node.
func (s *stage) orderOf(node string, b fsm.RepairOrder) *fsm.Repair {
	s.t.Helper()
	b.Node = node
	s.must(b)
	for r := range s.f.State().PendingRepairs(node) {
		if r.Kind == b.Repair && r.Deployment == b.Deployment {
			return r
		}
	}
	s.t.Fatalf("the order %+v is nowhere", b)
	return nil
}

// An application whose health check needs its database must not be restarted by a short outage of that database.
func TestALiveContainerGetsAllItsRetries(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, func(s *fsm.Spec) { s.Health.Retries, s.Health.Interval = 5, 30_000 })
		pass(time.Hour)
		failing := true
		s.disk.set(func() {
			s.disk.check = func(c *appContainer) error {
				if failing {
					return sick(c, id(1))
				}
				return nil
			}
		})
		want := func(when string, after time.Duration, health fsm.HealthStatus, retrying bool) {
			t.Helper()
			pass(after)
			if c := s.look(inventory.Query{}).Holdings[0].Container; c.Health != health || c.Retrying != retrying {
				t.Errorf("%s, the container is %+v", when, c)
			}
		}
		want("after the first failure", 0, fsm.HealthUnhealthy, true)
		want("before the last retry", 100*time.Second, fsm.HealthUnhealthy, true)
		s.disk.set(func() { failing = false })
		want("after its recovery", 0, fsm.HealthHealthy, false)
		s.disk.set(func() { failing = true })
		want("after a new failure", time.Minute, fsm.HealthUnhealthy, true)
		want("after all retries", 2*time.Minute, fsm.HealthUnhealthy, false)
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].Started = time.Now() })
		want("after a restart", time.Second, fsm.HealthStarting, false)
		want("after the start period", time.Minute, fsm.HealthUnhealthy, true)
		s.disk.set(func() { s.disk.containers["shop/"+id(1)].Unhealthy = true })
		want("once the engine has marked it unhealthy", 0, fsm.HealthUnhealthy, false)
	})
}

func TestARepairDoesNotStopAContainerWhoseImageIsIncomplete(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.disk.set(func() {
			s.disk.containers["shop/"+id(1)].answers, s.disk.http = "500", true
			s.disk.hook = func(_ context.Context, name string) error {
				if name == "Images.Has" {
					return errs.New(errs.ImageMissing, "%w", engine.ErrIncompleteImage)
				}
				return nil
			}
		})
		pass(time.Hour)
		s.order(fsm.RepairOrder{Repair: fsm.RepairRestart, Project: "shop", Deployment: id(1)})
		pass(time.Minute)
		s.wantRunning(1)
	})
}

func TestTheFailedFirstDeploymentOfADatabaseWarnsOfItsInitialization(t *testing.T) {
	for image, want := range map[string]bool{"docker.io/library/mariadb:11": true, "docker.io/library/redis:8": false} {
		onStage(t, nil, func(s *stage) {
			_, ref := s.version(1, false)
			s.disk.set(func() {
				s.disk.registry[image] = ref
				s.disk.check = func(c *appContainer) error { return sick(c, id(1)) }
			})
			s.create(1, "shop", ofImage(image), appSpec(withVolume))
			pass(time.Hour)
			if (s.get(1).PhaseMetadata[fsm.MetadataDatabaseWarning] != "") != want {
				t.Errorf("%s has %v", image, s.get(1).PhaseMetadata)
			}
		})
	}
}

func TestADatabaseThatReturnsToItsVolumeIsNotToldToDeleteIt(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		const image = "docker.io/library/mariadb:11"
		s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
		db := s.service("db", 1, nil, withVolume)
		_, ref := s.version(1, false)
		s.disk.set(func() { s.disk.registry[image] = ref })
		db.Image = &fsm.Image{Reference: image}
		s.compose(1, false, db)
		s.want(1, fsm.StatusActive)
		w := s.agent.cfg.Replica.State().Workload(s.get(1), "db")
		s.compose(2, false, s.service("web", 1, nil))
		s.want(2, fsm.StatusActive)
		log := &stepLog{logger: s.agent.cfg.Logger}
		if s.agent.warnOfInitialization(w, log); w.DatabaseEngine() == "" || len(log.metadata) > 0 {
			t.Errorf("%q has the warnings %v", w.DatabaseEngine(), log.metadata)
		}
	})
}
