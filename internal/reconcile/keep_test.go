package reconcile

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// runRepairs reports the node's pending repairs as done, and returns how many concerned deployments that it serves.
func (s *stage) runRepairs(node string) (count int) {
	s.t.Helper()
	for _, r := range orders(s.f.State(), node) {
		report := fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt}
		switch r.Kind {
		case fsm.RepairPlace, fsm.RepairRestart:
			report.Instance.Node = node
			count++
		case fsm.RepairFetchBlob:
			report.Digests = []string{r.Digest}
		}
		s.do(report)
	}
	return count
}

// health returns the project's committed health.
func (s *stage) health(project string) fsm.Condition { return s.f.State().Project(project).Health }

// entries returns the length of the log.
func (s *stage) entries() uint64 { return s.f.Applied() }

func (s *stage) asked(node string) (n int) { s.set(func() { n = s.says.asked[node] }); return n }

// whole makes all nodes report every part of a project as present.
func (s *stage) whole(name, project string) {
	s.set(func() {
		s.says.holdings = map[string][]inventory.Holding{}
		for _, n := range []string{"n1", "n2", "n3"} {
			s.says.holdings[n] = []inventory.Holding{{Project: project, Deployment: s.id(name), Release: true, Current: true, Webroot: true, Server: true}}
		}
	})
}

// A hint causes an immediate poll of that node for that project, and no other poll.
func TestHintTriggersAnImmediatePoll(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		s.activate("d2", "shop")
		pass(10 * time.Second)
		s.lost("d1")
		n1, n2, n3 := s.asked("n1"), s.asked("n2"), s.asked("n3")
		s.hints <- inventory.Hint{Node: "n2", Project: "blog", What: "die"}
		synctest.Wait()
		s.wantOrders("n2", 1)
		if s.asked("n1") != n1 || s.asked("n2") != n2+1 || s.asked("n3") != n3 {
			t.Errorf("asked were n1 %d, n2 %d, n3 %d times more", s.asked("n1")-n1, s.asked("n2")-n2, s.asked("n3")-n3)
		}
		var looks []string
		s.set(func() { looks = slices.Clone(s.says.looks) })
		if !slices.Equal(looks, []string{"n2:blog"}) {
			t.Errorf("the looks were %v", looks)
		}
		if h := s.health("blog"); h.Status != fsm.HealthDegraded {
			t.Errorf("blog is %+v", h)
		}
		s.whole("d1", "blog")
		s.runRepairs("n2")
		synctest.Wait()
		if h := s.health("blog"); h.Status != fsm.HealthHealthy {
			pass(time.Second) // its health has just changed, and can change only once per second
			if h := s.health("blog"); h.Status != fsm.HealthHealthy {
				t.Errorf("mended, blog is %+v", h)
			}
		}
	})
}

// A hint about a whole node, or about a non-member, is harmless.
func TestHintsOfOtherKinds(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		pass(10 * time.Second)
		before := s.asked("n2")
		s.hints <- inventory.Hint{Node: "n9", Project: "blog"}
		s.hints <- inventory.Hint{Node: "n2"}
		pass(time.Second)
		if s.asked("n2") != before+1 || s.asked("n9") != 0 {
			t.Errorf("n2 was asked %d times, n9 %d", s.asked("n2")-before, s.asked("n9"))
		}
	})
}

// A part that fails again after each repair is repaired with backoff and does not flood the log. From the fifth
// failure, the replica is degraded.
func TestCrashLoopRepairsBackOff(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		s.lost("d1")
		pass(time.Minute)
		began, before := time.Now(), s.entries()
		var at []time.Duration
		for time.Since(began) < 20*time.Minute {
			if s.runRepairs("n2") > 0 {
				at = append(at, time.Since(began))
			}
			pass(200 * time.Millisecond)
		}
		for i := 2; i < len(at); i++ {
			if gap, want := at[i]-at[i-1], min(firstPause<<i, longestPause); gap > want+2*time.Second || i > 3 && gap < want/4 {
				t.Errorf("repair %d came %s after the one before", i, gap)
			}
		}
		if len(at) < 8 || len(at) > 16 {
			t.Errorf("it was mended %d times: %v", len(at), at)
		}
		if h := s.health("blog"); h.Status != fsm.HealthDegraded || !strings.Contains(h.Reason, fsm.CrashLoop) {
			t.Errorf("blog is %+v", h)
		}
		if entries := s.entries() - before; entries > 200 {
			t.Errorf("that took %d log entries", entries)
		}
		s.whole("d1", "blog")
		s.runRepairs("n2")
		pass(12 * time.Minute) // forgetAfter for ten failures
		if h := s.health("blog"); h.Status != fsm.HealthHealthy {
			t.Errorf("after it has run for long, blog is %+v", h)
		}
	})
}

// The next leader knows from the log that an instance keeps failing.
func TestARestartLoopUnderTheNextLeader(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		s.lost("d1")
		for range 180 {
			s.runRepairs("n2")
			pass(time.Second)
		}
		s.stop()
		s.runRepairs("n2")
		s.f.Lead(2)
		s.run(2)
		pass(3 * time.Second)
		s.wantOrders("n2", 0)
		if h := s.health("blog"); !strings.Contains(h.Reason, fsm.CrashLoop) {
			t.Errorf("blog is %+v", h)
		}
	})
}

// Health that flaps several times a second is recorded at most once a second, and its final state is always recorded.
func TestFlappingHealthIsDebounced(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(5 * time.Second)
		before := s.entries()
		for i := range 100 {
			if s.whole("d1", "blog"); i%2 == 0 {
				s.set(func() {
					h := &s.says.holdings["n2"][0]
					h.Server, h.Container = true, &inventory.Container{State: "running", Health: fsm.HealthStarting, AsSpec: true}
				})
			}
			s.hints <- inventory.Hint{Node: "n2", Project: "blog"}
			pass(50 * time.Millisecond)
		}
		s.whole("d1", "blog")
		pass(3 * time.Second)
		if notes := s.entries() - before; notes < 2 || notes > 10 {
			t.Errorf("five seconds of flapping took %d log entries", notes)
		}
		if h := s.health("blog"); h.Status != fsm.HealthHealthy {
			t.Errorf("in the end blog is %+v", h)
		}
	})
}

// Nodes run a deep check once an hour, without blocking regular passes.
func TestDeepPass(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		var deep []time.Time
		s.set(func() {
			s.says.more = func(node string, q inventory.Query, r *inventory.Report) {
				if q.Deep && node == "n2" {
					deep = append(deep, time.Now())
					r.Holdings = []inventory.Holding{{Project: "blog", Deployment: s.id("d1"), Current: true, Webroot: true, Server: true}}
				}
			}
		})
		count := func() (n int) { s.set(func() { n = len(deep) }); return n }
		pass(59 * time.Minute)
		if count() != 0 {
			t.Errorf("%d deep looks within the hour", count())
		}
		pass(2 * time.Minute)
		open := s.places("n2")
		if count() != 1 || len(open) != 1 || open[0].Object != fsm.ObjectDeep || s.loop.Status().Deep.IsZero() {
			t.Errorf("%d deep looks, orders %+v, deep at %s", count(), open, s.loop.Status().Deep)
		}
		s.runRepairs("n2")
		pass(time.Hour)
		if count() != 2 {
			t.Errorf("%d deep looks in two hours", count())
		}
	})
}

// Full passes run at the configured interval.
func TestFullPassFollowsTheSettings(t *testing.T) {
	onStage(t, func(s *fsm.Settings) { s.FullPass = 10_000 }, func(s *stage) {
		pass(time.Second)
		before := s.asked("n1")
		pass(time.Minute)
		if n := s.asked("n1") - before; n < 5 || n > 7 {
			t.Errorf("n1 was asked %d times in a minute", n)
		}
	})
}

func (s *stage) trigger(dry bool) Result {
	s.t.Helper()
	r, err := s.loop.Trigger(context.Background(), dry)
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// A dry run reports what a pass would order and has no side effects. A real run orders the same.
func TestTrigger(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(2 * time.Second)
		s.lost("d1")
		index := s.entries()
		first, second := s.trigger(true), s.trigger(true)
		if len(first.Commands) == 0 || !reflect.DeepEqual(first.Commands, second.Commands) || s.entries() != index {
			t.Fatalf("dry runs give %+v and %+v, and %d entries", first.Commands, second.Commands, s.entries()-index)
		}
		if len(first.Reports) != 3 || len(first.Silent) != 0 || len(first.Reports["n2"].Holdings) != 1 {
			t.Errorf("reports %+v, silent %v", first.Reports, first.Silent)
		}
		s.wantOrders("n2", 0)
		real := s.trigger(false)
		if !reflect.DeepEqual(first.Commands, real.Commands) {
			t.Errorf("the pass orders %+v, the dry one said %+v", real.Commands, first.Commands)
		}
		s.wantOrders("n2", 1)
		s.hush("n3", 5*time.Second)
		pass(time.Second)
		if r := s.trigger(true); r.Silent["n3"] == "" {
			t.Errorf("silent are %v", r.Silent)
		}
		s.stop()
		if _, err := s.loop.Trigger(context.Background(), true); errs.CodeOf(err) != errs.NoLeader {
			t.Errorf("a leader that is none any more: %v", err)
		}
		s.stop = func() {}
	})
}

// Removals that await an operator's confirmation are listed individually, and none is ordered.
func TestTriggeredPassReportsHeldRemovals(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		synctest.Wait() // the next full pass is a minute away, so the triggered one is the first to see any of the blobs
		for _, name := range []string{"a", "b", "c", "d", "e", "f"} {
			s.do(fsm.BlobHeld{Digest: s.digest(name), Size: 1, Node: "n2"})
		}
		held := s.trigger(true).Held
		if len(held) != 6 || held[0].Node != "n2" || held[0].Repair != fsm.RepairDropBlob || held[0].Digest == "" {
			t.Errorf("held back are %+v", held)
		}
		s.wantOrders("n2", 0)
	})
}

func TestStatus(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.queue("d1", "blog")
		pass(time.Minute)
		st := s.loop.Status()
		if st.Term != 1 || st.Passes < 1 || st.At.IsZero() || st.Commands["deployment.start"] != 1 || len(st.Reports) != 3 || len(st.Silent) != 0 {
			t.Errorf("status %+v", st)
		}
		if idle := st.Idle[s.id("d1")]; idle < 50*time.Second || idle > time.Minute {
			t.Errorf("d1 has been idle for %s", idle)
		}
		s.set(func() { s.says.err = errs.New(errs.DockerTimeout, "no answer") })
		pass(2 * time.Minute)
		if st := s.loop.Status(); len(st.Silent) != 3 || !strings.Contains(st.Silent["n1"], "no answer") || len(st.Reports) != 3 {
			t.Errorf("silent are %v, reports of %d", st.Silent, len(st.Reports))
		}
	})
}

// If a leader stops in the middle of a pass, its committed commands stand, and the next leader's pass orders exactly
// the rest.
func TestLeadershipLostInMidPass(t *testing.T) {
	build := func() *world {
		w := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3")
		for _, name := range []string{"d1", "d2", "d3"} {
			w.create(name, "site-"+name, fsm.ReplicasAll, "n1", "n2")
			w.must(fsm.DeploymentStart{ID: w.id(name), Builder: "n1", Targets: []string{"n1", "n2"}})
			w.until(name, fsm.PhaseActive)
			w.must(fsm.BlobHeld{Digest: w.digest(name + ".manifest"), Size: 1, Node: "n2"})
		}
		return w
	}
	observe := func(w *world) Observation {
		o := Observation{Silent: map[string]time.Duration{"n1": 0, "n2": 0, "n3": 0}, Inventories: map[string]inventory.Report{}}
		for _, name := range []string{"d1", "d2", "d3"} {
			r := o.Inventories["n2"]
			r.Holdings = append(r.Holdings, inventory.Holding{Project: "site-" + name, Deployment: w.id(name), Release: true})
			o.Inventories["n2"] = r
		}
		return o
	}
	w := build()
	whole := w.describe(Plan(w.f.State(), observe(w)))
	if len(whole) < 9 {
		t.Fatalf("the plan is %v", whole)
	}
	for cut := range len(whole) + 1 {
		w := build()
		bodies := Plan(w.f.State(), observe(w))
		for _, b := range bodies[:cut] {
			w.must(b)
		}
		rest := w.describe(Plan(w.f.State(), observe(w)))
		if !slices.Equal(rest, whole[cut:]) {
			t.Errorf("after %d of %d the next leader decides\n%s\nnot\n%s", cut, len(whole), strings.Join(rest, "\n"), strings.Join(whole[cut:], "\n"))
		}
	}
}

// The removal of an orphan is not ordered again until its node has been polled again.
func TestOrphanRemovalsAreScheduledOnce(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		there := true
		s.set(func() {
			s.says.more = func(node string, q inventory.Query, r *inventory.Report) {
				if there && node == "n3" && len(q.Projects) == 0 {
					r.Zombies = []inventory.Zombie{{Kind: inventory.ZombieRelease, ID: s.id("d7"), Project: "old", Deployment: s.id("d7")}}
				}
			}
		})
		count := func() (n int) {
			for r := range s.f.State().Repairs() {
				if r.Kind == fsm.RepairRemove {
					n++
				}
			}
			return n
		}
		pass(time.Minute + time.Second)
		if count() != 1 {
			t.Fatalf("%d removals", count())
		}
		s.set(func() { there = false })
		s.runRepairs("n3")
		pass(5 * time.Minute)
		if count() != 1 {
			t.Errorf("%d removals of what is gone", count())
		}
	})
}

// When a node returns after another took over, the surplus replica is removed and nothing else moves.
func TestBalanceAfterReturn(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.set(func() { s.create("d1", "blog", 1, "n1", "n2", "n3") })
		synctest.Wait()
		s.set(func() { s.until("d1", fsm.PhaseActive) })
		pass(time.Second)
		s.whole("d1", "blog")
		first := s.deployment("d1").Instances[0].Node
		s.hush(first, time.Minute)
		pass(time.Second)
		for _, n := range []string{"n1", "n2", "n3"} {
			if n != first {
				s.runRepairs(n)
			}
		}
		pass(time.Second)
		if d := s.deployment("d1"); len(d.Instances) != 2 {
			t.Fatalf("it is on %+v", d.Instances)
		}
		s.hush(first, 0)
		pass(2 * time.Second)
		d := s.deployment("d1")
		if len(d.Instances) != 1 || d.Instances[0].Node != first {
			t.Errorf("it is on %+v, and was on %s first", d.Instances, first)
		}
	})
}
