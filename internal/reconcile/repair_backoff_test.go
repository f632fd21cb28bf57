package reconcile

import (
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// harm makes n2 report one part of blog as unhealthy, and returns the time until a repair is ordered. Afterwards all
// parts are healthy again.
func (s *stage) harm(name string, harm func(h *inventory.Holding)) time.Duration {
	s.t.Helper()
	s.whole(name, "blog")
	s.set(func() { harm(&s.says.holdings["n2"][0]) })
	s.hints <- inventory.Hint{Node: "n2", Project: "blog"}
	began := time.Now()
	for pass(0); len(s.places("n2")) == 0; pass(100 * time.Millisecond) {
		if time.Since(began) > 10*time.Minute {
			s.t.Fatal("nobody mends it")
		}
	}
	took := time.Since(began)
	s.whole(name, "blog")
	s.runRepairs("n2")
	pass(100 * time.Millisecond)
	return took
}

var parts = map[string]func(h *inventory.Holding){
	fsm.ObjectRelease:   func(h *inventory.Holding) { h.Release = false },
	fsm.ObjectCurrent:   func(h *inventory.Holding) { h.Current = false },
	fsm.ObjectWebroot:   func(h *inventory.Holding) { h.Webroot = false },
	fsm.ObjectContainer: func(h *inventory.Holding) { h.Server = false },
}

// A node may inspect a container just before a repair starts it, and respond after the repair has finished.
func TestAReportFromBeforeTheEndOfARepairCausesNoRepair(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(time.Minute)
		s.do(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: "blog", Deployment: s.id("d1")})
		pass(time.Second)
		s.lost("d1")
		finished := false
		s.set(func() {
			s.says.more = func(node string, _ inventory.Query, _ *inventory.Report) {
				if node == "n2" && !finished {
					finished, s.says.holdings = true, nil
					s.must(fsm.RepairReport{ID: s.places("n2")[0].ID, Node: "n2", Attempt: 1, Instance: fsm.Instance{Node: "n2"}})
				}
			}
		})
		s.hints <- inventory.Hint{Node: "n2", Project: "blog"}
		pass(time.Second)
		s.wantOrders("n2", 0)
	})
}

// Failures of different parts are repaired at once, one after the other. Only a part that fails again has to wait.
func TestInstancePartsFailIndependently(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(time.Minute)
		for part, harm := range parts {
			if took := s.harm("d1", harm); took > 200*time.Millisecond {
				t.Errorf("%s is mended after %s", part, took)
			}
		}
		objects := map[string]int{}
		for r := range s.f.State().Repairs() {
			objects[r.Object]++
		}
		for part := range parts {
			if objects[part] != 1 {
				t.Errorf("%s was ordered %d times", part, objects[part])
			}
		}
		first := parts[fsm.ObjectRelease]
		if took := s.harm("d1", first); took < 500*time.Millisecond {
			t.Errorf("what falls a second time at once is mended after %s", took)
		}
	})
}

// A part that was healthy for a while is repaired at once, however often it failed before. The status shows repeated
// failures for longer.
func TestAPartThatWasHealthyForAWhileIsRepairedAtOnce(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(time.Minute)
		harm := parts[fsm.ObjectContainer]
		var took time.Duration
		for range 6 {
			took = s.harm("d1", harm)
		}
		if took < 10*time.Second {
			t.Errorf("the sixth time in a row it is mended after %s", took)
		}
		pass(3 * time.Minute)
		if took := s.harm("d1", harm); took > 200*time.Millisecond {
			t.Errorf("after it has been well for minutes it is mended after %s", took)
		}
		pass(2 * time.Second)
		if h := s.health("blog"); h.Reason == "" {
			t.Errorf("nothing says that it keeps falling: %+v", h)
		}
	})
}

// The next leader continues the backoff of a part that keeps failing. Failures that are minutes apart do not count as
// consecutive.
func TestTheNextLeaderCountsFailuresInARow(t *testing.T) {
	for between, most := range map[time.Duration]time.Duration{0: 2 * time.Minute, time.Minute: 1500 * time.Millisecond} {
		t.Run(between.String(), func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.activate("d1", "blog")
				pass(time.Minute)
				for range 4 {
					s.harm("d1", parts[fsm.ObjectContainer])
					s.do(fsm.Checkpoint{}) // advance the log's time to now
					pass(between)
				}
				s.stop()
				s.f.Lead(2)
				s.run(2)
				pass(time.Second / 10)
				took := s.harm("d1", parts[fsm.ObjectContainer])
				if took > most || between == 0 && took < 5*time.Second {
					t.Errorf("the next leader has it mended after %s", took)
				}
			})
		})
	}
}

func TestTheNextLeaderForgetsOldFailuresAfterALongShutdown(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(time.Minute)
		s.stop()
		pass(90 * 24 * time.Hour)
		s.f.Lead(2)
		s.run(2)
		pass(time.Minute)
		for range crashLoopFailures {
			s.harm("d1", parts[fsm.ObjectContainer])
		}
		pass(2 * forgetAfter)
		s.stop()
		s.f.Lead(3)
		s.run(3)
		pass(time.Minute)
		if h := s.health("blog"); h.Status != fsm.HealthHealthy {
			t.Errorf("the health is %+v", h)
		}
	})
}

// The time that a repair takes does not count as healthy, under this leader or the next one.
func TestTheTimeOfARepairIsNotHealthyTime(t *testing.T) {
	for name, between := range map[string]func(s *stage){
		"one leader": func(*stage) {},
		"the next one": func(s *stage) {
			s.do(fsm.Checkpoint{})
			s.stop()
			s.f.Lead(2)
			s.run(2)
			pass(100 * time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.activate("d1", "blog")
				s.whole("d1", "blog")
				pass(time.Minute)
				s.set(func() { s.says.holdings["n2"][0].Server = false })
				s.hints <- inventory.Hint{Node: "n2", Project: "blog"}
				pass(40 * time.Second)
				if len(s.places("n2")) != 1 {
					t.Fatalf("the orders are %+v", orders(s.f.State(), "n2"))
				}
				s.do(fsm.Checkpoint{}) // advance the log's time to now
				s.whole("d1", "blog")
				s.runRepairs("n2")
				pass(time.Second)
				between(s)
				s.harm("d1", parts[fsm.ObjectContainer])
				if took := s.harm("d1", parts[fsm.ObjectContainer]); took < 1500*time.Millisecond {
					t.Errorf("what falls for the third time, right after a long repair, is mended after %s", took)
				}
			})
		})
	}
}
