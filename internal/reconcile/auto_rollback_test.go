package reconcile

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// inWindow runs a test with two image deployments on n1: d1 is retired, and d2 is live with a ten-minute rollback
// window.
func inWindow(t *testing.T, test func(*stage)) {
	onStage(t, func(s *fsm.Settings) { s.Queue = "all" }, func(s *stage) {
		s.set(func() {
			for _, n := range []string{"n1", "n2", "n3"} {
				if err := s.engine(n, fsm.EngineDocker); err != nil {
					t.Fatal(err)
				}
			}
		})
		s.image("d1", 0)
		s.image("d2", 10*time.Minute)
		test(s)
	})
}

// image runs an image deployment to completion.
func (s *stage) image(name string, window time.Duration, volumes ...fsm.Volume) {
	s.t.Helper()
	s.set(func() {
		b := s.app(fsm.SourceImage, name, "blog", 1)
		b.Spec.RollbackWindow, b.Spec.Container.Volumes = fsm.Millis(window.Milliseconds()), volumes
		s.must(b)
	})
	synctest.Wait()
	s.set(func() { s.until(name, fsm.PhaseActive) })
	synctest.Wait()
	s.wantStatus(name, fsm.StatusActive)
}

// unhealthy makes the node that serves the deployment report it as unhealthy, or not.
func (s *stage) unhealthy(name string, unhealthy bool) {
	d := s.deployment(name)
	s.set(func() {
		s.says.holdings = map[string][]inventory.Holding{d.Instances[0].Node: {{Project: "blog", Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: !unhealthy}}}
	})
}

// automatic returns the rollbacks that the leader has ordered.
func (s *stage) automatic() (found []*fsm.Deployment) {
	for d := range s.f.State().DeploymentsOf("blog", 0) {
		if d.Automatic {
			found = append(found, d)
		}
	}
	return found
}

// A deployment that is unhealthy twice in a row in its window is rolled back once, to the previous one. With no window
// open, nodes are polled only once a minute.
func TestUnhealthyInItsWindowRollsBack(t *testing.T) {
	testtier.Slow(t)
	inWindow(t, func(s *stage) {
		s.unhealthy("d2", false)
		pass(time.Minute)
		asked := func() (n int) { s.set(func() { n = s.says.asked[s.deployment("d2").Instances[0].Node] }); return n }
		before := asked()
		pass(30 * time.Second)
		if n := asked() - before; n < 25 || n > 35 {
			t.Errorf("within the window the nodes are asked %d times in 30 s", n)
		}
		s.unhealthy("d2", true)
		pass(5 * time.Second)
		back := s.automatic()
		if len(back) != 1 || back[0].RollbackOf != s.id("d1") || back[0].Status != fsm.StatusRunning || back[0].Phase != fsm.PhaseCopyingFiles {
			t.Fatalf("the rollbacks are %+v", back)
		}
		s.set(func() { s.must(fsm.DeploymentCancel{ID: back[0].ID}) })
		pass(time.Minute)
		if again := s.automatic(); len(again) != 1 {
			t.Errorf("there are %d rollbacks", len(again))
		}
		s.unhealthy("d2", false)
		pass(10 * time.Minute)
		before = asked()
		pass(5 * time.Minute)
		if n := asked() - before; n > 10 {
			t.Errorf("after the window the nodes are asked %d times in 5 min", n)
		}
	})
}

func TestTwoCrashesRollBack(t *testing.T) {
	running := func(restarts int, started fsm.Time) inventory.Container {
		return inventory.Container{ID: "c1", State: "running", Health: fsm.HealthHealthy, Restarts: restarts, StartedAt: started}
	}
	exited := func(code string, started fsm.Time) inventory.Container {
		return inventory.Container{ID: "c1", State: "exited", Health: fsm.HealthUnhealthy, LastExit: "container exited with code " + code, StartedAt: started}
	}
	for name, c := range map[string]struct {
		reports []inventory.Container
		want    bool
	}{
		"restarted by Docker": {[]inventory.Container{running(1, 1), running(2, 2), running(2, 2), running(3, 3)}, true},
		"database is down":    {[]inventory.Container{running(0, 1), running(2, 3)}, false},
		"before it went live": {[]inventory.Container{running(2, 1), running(3, 2)}, false},
		"repaired":            {[]inventory.Container{running(0, 1), exited("1", 1), running(0, 2), exited("1", 2)}, true},
		"finished":            {[]inventory.Container{running(0, 1), exited("0", 1), running(0, 2), exited("0", 2)}, false},
		"stopped by Docker":   {[]inventory.Container{running(0, 1), exited("143", 1), running(0, 2), exited("137", 2)}, false},
	} {
		x := &window{crashes: map[string]*crashes{}, loggedAt: map[string]time.Time{}}
		for i, report := range c.reports {
			reports := map[string]inventory.Report{"n1": {Holdings: []inventory.Holding{{Deployment: "d", Server: report.State == "running", Container: &report}}}}
			if reason := x.round("d", time.Unix(int64(i), 0), reports) + x.crashLoop(func() bool { return name == "database is down" }); (reason != "") != (c.want && i == len(c.reports)-1) {
				t.Errorf("%s: after report %d, the reason is %q", name, i, reason)
			}
		}
	}
}

func TestCrashesDoNotCountWhileTheDatabaseIsDown(t *testing.T) {
	r := fsmtest.NewReplicated(t, 1)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
	if disturbed(r.State(), r.Workload("web")) {
		t.Error("crashes do not count in a healthy project")
	}
	r.ReplaceDatabase(fsmtest.PostgresServices(fsm.PostgresArchived, "2", "2"))
	if !disturbed(r.State(), r.Workload("web")) {
		t.Error("crashes count while the database is being replaced")
	}
}

func TestHealthChecksDoNotCountAfterADatabaseIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := fsmtest.NewReplicated(t, 1)
		want := func(when string, lost bool) {
			if got := lostDatabase(r.State(), r.Workload("web")); got != lost {
				t.Errorf("%s, lostDatabase is %t", when, got)
			}
			pass(time.Second)
		}
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
		want("in a healthy project", false)
		r.Must(t, fsm.ProjectStop{Project: "shop", Services: []string{"db"}})
		want("after a stop", true)
		r.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "2", "1"))
		want("after a later deployment", false)
	})
}

func TestAppliedVariablesAreRolledBack(t *testing.T) {
	testtier.Slow(t)
	inWindow(t, func(s *stage) {
		s.set(func() {
			s.must(fsm.ClusterLevel{Level: fsm.Level8})
			s.must(fsm.ProjectEnv{Project: "blog", Set: map[string]fsm.Sealed{"MODE": {Key: "k1", Box: []byte("box")}}})
			s.must(fsm.DeploymentRollback{ID: s.id("d3"), Project: "blog", Variables: true})
		})
		synctest.Wait()
		s.set(func() { s.until("d3", fsm.PhaseActive) })
		s.unhealthy("d3", true)
		pass(5 * time.Second)
		if back := s.automatic(); len(back) != 1 || back[0].RollbackOf != s.id("d2") {
			t.Errorf("the rollbacks are %+v", back)
		}
	})
}

// A deployment that was stopped for a newer one has not failed, even if the newer one does.
func TestStopForACanceledDeploymentDoesNotRollBack(t *testing.T) {
	inWindow(t, func(s *stage) {
		data := fsm.Volume{Name: "data", Path: "/data"}
		s.image("d3", 10*time.Minute, data)
		s.set(func() {
			b := s.app(fsm.SourceImage, "d4", "blog", 1)
			b.Spec.Container.Volumes = []fsm.Volume{data}
			s.must(b)
		})
		synctest.Wait()
		s.set(func() { s.until("d4", fsm.PhaseCopyingFiles) })
		s.unhealthy("d3", true)
		pass(3 * time.Second)
		s.set(func() { s.must(fsm.DeploymentCancel{ID: s.id("d4")}) })
		pass(3 * time.Second)
		if back := s.automatic(); len(back) != 0 {
			t.Errorf("the rollbacks are %+v", back)
		}
	})
}

// A deployment that is only briefly unhealthy is repaired, not rolled back.
func TestBriefFailureDoesNotRollBack(t *testing.T) {
	inWindow(t, func(s *stage) {
		for range 5 {
			s.unhealthy("d2", true)
			pass(time.Second)
			s.unhealthy("d2", false)
			pass(2 * time.Second)
		}
		if back := s.automatic(); len(back) != 0 {
			t.Errorf("the rollbacks are %+v", back)
		}
	})
}

// Later changes to the deployment do not reopen a closed window.
func TestNoRollbackAfterTheWindow(t *testing.T) {
	testtier.Slow(t)
	inWindow(t, func(s *stage) {
		s.unhealthy("d2", false)
		pass(11 * time.Minute)
		s.do(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n1", Project: "blog", Deployment: s.id("d2"), Reason: "test"})
		for _, r := range s.places("n1") {
			s.do(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: 1, Instance: fsm.Instance{Node: "n1"}})
		}
		s.unhealthy("d2", true)
		pass(5 * time.Minute)
		if back := s.automatic(); len(back) != 0 {
			t.Errorf("the rollbacks are %+v", back)
		}
	})
}

// A new leader watches deployments that went live shortly before its term, and ignores those that the log shows to be
// old.
func TestNewLeaderKeepsTheWindow(t *testing.T) {
	testtier.Slow(t)
	for _, c := range []struct {
		age, down time.Duration
		want      int
	}{{time.Minute, 0, 1}, {20 * time.Minute, 0, 0}, {0, time.Hour, 0}} {
		inWindow(t, func(s *stage) {
			s.stop()
			s.f.Lead(2)
			for range int(c.age / time.Minute) { // the log's time advances with its entries
				time.Sleep(time.Minute)
				s.do(fsm.Checkpoint{})
			}
			time.Sleep(c.down)
			s.run(2)
			s.unhealthy("d2", true)
			pass(3 * time.Minute)
			if back := s.automatic(); len(back) != c.want {
				t.Errorf("after %s there are %d rollbacks", c.age+c.down, len(back))
			}
		})
	}
}

// A deployment that went live under this leader gets its full window, regardless of the reporting nodes' clocks.
func TestWindowDespiteClocks(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.set(func() {
			for i := range 5 { // a clock that is far ahead advances the log's time
				cmd := fsm.NewCommand(fsm.Checkpoint{}, "test")
				cmd.Time += fsm.Time((i + 1) * 3_600_000)
				s.f.Append(cmd)
			}
		})
		s.image("d3", 10*time.Minute)
		if d := s.deployment("d3"); s.f.State().LogTime-d.FinishedAt < 600_000 {
			t.Fatalf("the log's time is not ahead")
		}
		s.unhealthy("d3", true)
		pass(5 * time.Second)
		if back := s.automatic(); len(back) != 1 {
			t.Errorf("there are %d rollbacks", len(back))
		}
	})
}

// The rollback of a failed deployment is rejected if another deployment is live by then.
func TestRollbackOfTheDeploymentThatFailed(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1")
	for _, name := range []string{"d1", "d2", "d3"} {
		w.create(name, "blog", fsm.ReplicasAll, "n1")
		w.must(fsm.DeploymentStart{ID: w.id(name), Builder: "n1", Targets: []string{"n1"}})
		w.until(name, fsm.PhaseActive)
	}
	b := fsm.DeploymentRollback{ID: w.id("d9"), Project: "blog", From: w.id("d2"), Automatic: true}
	if err := w.try(b); errs.CodeOf(err) != errs.StaleReport {
		t.Errorf("the rollback from what was replaced: %v", err)
	}
	b.From = w.id("d3")
	w.must(b)
	if d := w.deployment("d9"); d.RollbackOf != w.id("d2") {
		t.Errorf("it goes back to %s", w.named[d.RollbackOf])
	}
}

func TestCollectable(t *testing.T) {
	settings := fsm.DefaultSettings()
	settings.Keep = 2
	w := newWorld(t, settings, "n1")
	for _, name := range []string{"d1", "d2", "d3", "d4"} {
		w.create(name, "blog", fsm.ReplicasAll, "n1")
		w.must(fsm.DeploymentStart{ID: w.id(name), Builder: "n1", Targets: []string{"n1"}})
		w.until(name, fsm.PhaseActive)
	}
	got := Collectable(w.f.State())
	if len(got) != 2 || got[0].ID != w.id("d1") || got[1].ID != w.id("d2") || got[0].Reason == "" {
		t.Errorf("retention would take %+v", got)
	}
	digests := func() (all []string) {
		for _, b := range Unneeded(w.f.State()) {
			all = append(all, b.Digest)
		}
		return all
	}
	if all := digests(); len(all) > 0 {
		t.Errorf("%v are unneeded before anything was collected", all)
	}
	for _, c := range got {
		w.must(c)
	}
	want := []string{}
	for b := range w.f.State().Blobs() { // the planner orders exactly what is reported
		for _, o := range Plan(w.f.State(), Observation{Silent: map[string]time.Duration{"n1": 0}}) {
			if o, ok := o.(fsm.RepairOrder); ok && o.Repair == fsm.RepairDropBlob && o.Digest == b.Digest {
				want = append(want, b.Digest)
			}
		}
	}
	slices.Sort(want)
	if all := digests(); !slices.Equal(all, want) || !slices.Contains(all, w.digest("d1.tar")) || slices.Contains(all, w.digest("d4.tar")) {
		t.Errorf("%v are unneeded, %v would be dropped", all, want)
	}
}

func TestARestartIsCollectedWithItsCode(t *testing.T) {
	settings := fsm.DefaultSettings()
	settings.Keep = 2
	log := fsmtest.New(t, settings, fsm.Node{ID: "n1", ClusterAddr: "n1:1", Engine: fsm.EngineDocker})
	log.Must(t, fsm.ClusterLevel{Level: fsm.LevelNewest})
	deploy := func() {
		id := fsm.NewID()
		log.Must(t, fsm.DeploymentCreate{ID: id, Project: "shop", Create: true, Spec: fsm.DefaultSpec(),
			Source: fsm.Source{Type: fsm.SourceImage, Image: &fsm.Image{Reference: "docker.io/library/shop:1"}}})
		log.Run(t, id, "n1", nil)
	}
	deploy()
	restart := fsm.ProjectRestart{ID: fsm.NewID(), Project: "shop"}
	log.Must(t, restart)
	log.Run(t, restart.ID, "n1", nil)
	for _, want := range []bool{false, true} {
		deploy()
		if got := slices.ContainsFunc(Collectable(log.State()), func(c fsm.DeploymentCollect) bool { return c.ID == restart.ID }); got != want {
			t.Errorf("before deployment #%d, collected = %t", log.State().Project("shop").NextNumber, got)
		}
	}
}

func TestAnExpiredLeaseDoesNotRollBack(t *testing.T) {
	for _, expires := range []bool{false, true} {
		inWindow(t, func(s *stage) {
			renew := func() {
				s.set(func() {
					s.must(fsm.LeaseRenew{Node: "n2", Projects: map[string]fsm.Millis{"blog": 60_000}, Seen: s.f.State().Lease("n2").ModifyIndex})
				})
			}
			s.set(func() { s.must(fsm.ClusterLevel{Level: fsm.LevelNewest}) })
			renew()
			if pass(30 * time.Second); expires {
				pass(time.Minute)
			}
			renew()
			s.unhealthy("d2", true)
			pass(20 * time.Second)
			if back := s.automatic(); (len(back) == 0) != expires {
				t.Errorf("with expires = %t, there are %d rollbacks", expires, len(back))
			}
		})
	}
}

func TestALapseThatIsDatedAheadDoesNotPreventRollbacks(t *testing.T) {
	inWindow(t, func(s *stage) {
		s.set(func() {
			s.must(fsm.ClusterLevel{Level: fsm.LevelNewest})
			for _, ahead := range []fsm.Time{0, 86_400_000, 0} {
				cmd := fsm.NewCommand(fsm.LeaseRenew{Node: "n2", Projects: map[string]fsm.Millis{"blog": 60_000}, Seen: s.f.State().Lease("n2").ModifyIndex}, "test")
				cmd.Time += ahead
				s.f.Append(cmd)
			}
			if now := fsm.Now(); !s.f.State().LeaseLapsed("blog", now-1, now) || s.f.State().LeaseLapsed("blog", now+1, now+2) {
				t.Errorf("the lease is %+v at %d", s.f.State().Lease("n2"), now)
			}
		})
	})
}
