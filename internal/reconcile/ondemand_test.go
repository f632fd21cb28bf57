package reconcile

import (
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// replaced returns a world in which d1 of blog was replaced by d2 and has stopped.
func replaced(t *testing.T) *world {
	w := newWorld(t, fsm.DefaultSettings(), "n1")
	if err := w.engine("n1", fsm.EngineDocker); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"d1", "d2"} {
		w.must(w.app(fsm.SourceImage, name, "blog", 1))
		w.must(fsm.DeploymentStart{ID: w.id(name), Builder: "n1", Targets: []string{"n1"}})
		w.until(name, fsm.PhaseActive)
	}
	for r := range w.f.State().PendingRepairs("n1") {
		w.must(fsm.RepairReport{ID: r.ID, Node: "n1", Attempt: r.Attempt})
	}
	return w
}

// The idle time combines what this leader has observed with what the log records for the time before.
func TestSinceRequestIsMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := replaced(t)
		id := w.id("d1")
		var watch Watch
		if o := watch.Observe(w.f.State(), time.Now()); len(o.SinceRequest) != 0 {
			t.Fatalf("%v, and nothing is wanted", o.SinceRequest)
		}
		w.must(fsm.ReleaseWanted{ID: id})
		is := func(what string, watch *Watch, want time.Duration) {
			t.Helper()
			if got := watch.Observe(w.f.State(), time.Now()).SinceRequest[id].Round(time.Second); got != want {
				t.Errorf("%s: nobody has asked for %s, should be %s", what, got, want)
			}
		}
		is("at first", &watch, 0)
		time.Sleep(time.Minute)
		is("a minute later", &watch, time.Minute)
		var next Watch
		is("a new leader that sees no later entry", &next, 0)
		w.must(fsm.Checkpoint{})
		next = Watch{}
		is("a new leader", &next, time.Minute)
		time.Sleep(time.Minute)
		is("that goes on", &next, 2*time.Minute)
		is("in a copy", watch.copy(), 2*time.Minute)
		w.must(fsm.ReleaseWanted{ID: id})
		is("asked again", &watch, 0)
		w.must(fsm.ReleaseUnwanted{ID: id, WantedAt: w.deployment("d1").WantedAt})
		if o := watch.Observe(w.f.State(), time.Now()); len(o.SinceRequest) != 0 {
			t.Errorf("%v, and nothing is wanted any more", o.SinceRequest)
		}
	})
}

// The clock of the node that commits the request may be far behind the leader's. That must not stop the deployment at
// once.
func TestAReleaseOnDemandDespiteClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := replaced(t)
		var watch Watch
		watch.Observe(w.f.State(), time.Now())
		for range 2 { // requested once, and again after it has stopped
			cmd := fsm.NewCommand(fsm.ReleaseWanted{ID: w.id("d1")}, "test")
			cmd.Time -= fsm.Time(16 * time.Minute.Milliseconds())
			if r := w.f.Append(cmd)[0]; r.Err != nil {
				t.Fatal(r.Err)
			}
			o := watch.Observe(w.f.State(), time.Now())
			for _, b := range Plan(w.f.State(), o) {
				if b.Kind() == (fsm.ReleaseUnwanted{}).Kind() {
					t.Errorf("it ends at once: %+v", b)
				}
			}
			time.Sleep(15 * time.Minute)
			if o = watch.Observe(w.f.State(), time.Now()); o.SinceRequest[w.id("d1")] != 15*time.Minute {
				t.Errorf("nobody has asked for %s", o.SinceRequest[w.id("d1")])
			}
			w.must(fsm.ReleaseUnwanted{ID: w.id("d1"), WantedAt: w.deployment("d1").WantedAt})
			watch.Observe(w.f.State(), time.Now())
		}
	})
}

// Any leader places an on-demand deployment at once. It stops when its combined idle time under both leaders reaches
// the limit.
func TestReleasesOnDemandUnderTwoLeaders(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.set(func() {
			for _, n := range []string{"n1", "n2", "n3"} {
				if err := s.engine(n, fsm.EngineDocker); err != nil {
					t.Fatal(err)
				}
			}
		})
		for _, name := range []string{"d1", "d2"} {
			s.set(func() { s.must(s.app(fsm.SourceImage, name, "blog", 1)) })
			pass(time.Second)
			s.set(func() { s.until(name, fsm.PhaseActive) })
		}
		for _, n := range []string{"n1", "n2", "n3"} {
			s.runRepairs(n)
		}
		s.stop() // the leader is killed before it has seen that
		s.do(fsm.ReleaseWanted{ID: s.id("d1")})
		s.f.Lead(2)
		s.run(2)
		pass(time.Second)
		placed := 0
		for _, n := range []string{"n1", "n2", "n3"} {
			placed += s.runRepairs(n)
		}
		if d := s.deployment("d1"); placed != 1 || len(d.Instances) != 1 {
			t.Fatalf("%d orders, and it serves on %+v", placed, d.Instances)
		}
		pass(10 * time.Minute)
		s.do(fsm.ReleaseWanted{ID: s.id("d1")})
		pass(14 * time.Minute)
		if d := s.deployment("d1"); !d.OnDemand() {
			t.Fatalf("it is %+v", d)
		}
		s.do(fsm.Checkpoint{}) // advances the log's time, by at most ten minutes per entry
		s.stop()
		s.f.Lead(3)
		s.run(3)
		pass(6 * time.Minute)
		if d := s.deployment("d1"); d.OnDemand() || len(d.Instances) != 0 {
			t.Errorf("it is %+v", d)
		}
	})
}
