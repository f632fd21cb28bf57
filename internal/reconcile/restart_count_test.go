package reconcile

import (
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

func TestRestartsAreCountedOnce(t *testing.T) {
	var r Restarts
	for _, step := range []struct {
		what, id, state       string
		started               fsm.Time
		engine, total, failed int
	}{
		{"first observation", "a", "running", 10, 1, 1, 1},
		{"no change", "a", "running", 10, 1, 1, 0},
		{"crashed", "a", "restarting", 10, 2, 1, 0},
		{"restarted by the engine", "a", "running", 20, 2, 2, 1},
		{"an overtaken report", "a", "running", 10, 1, 2, 0},
		{"the engine gave up", "a", "exited", 30, 3, 3, 1},
		{"started by a repair, and crashed unobserved", "a", "running", 50, 1, 5, 1},
		{"removed", "", "missing", 0, 0, 5, 0},
		{"created", "b", "created", 0, 0, 5, 0},
		{"re-created", "b", "running", 60, 0, 6, 0},
		{"restarted by hand", "b", "running", 70, 0, 7, 0},
		{"reported by an earlier version", "b", "running", 0, 0, 7, 0},
		{"restarted there", "b", "running", 0, 2, 9, 2},
		{"started there by a repair", "b", "running", 0, 0, 10, 0},
	} {
		var failed int
		r, failed = r.observe(&inventory.Container{ID: step.id, Name: "app", State: step.state, StartedAt: step.started, Restarts: step.engine})
		if r.Total != step.total || failed != step.failed {
			t.Fatalf("%s: %d restarts, %d new by the engine; want %d, %d", step.what, r.Total, failed, step.total, step.failed)
		}
	}
}

func TestARevertIsNoRestart(t *testing.T) {
	for _, election := range []bool{false, true} {
		c, w := fsmtest.NewReplicated(t, 3), &Watch{}
		c.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
		c.Protect("n2", "n3")
		report := func(container string, started fsm.Time) int {
			w.Observe(c.State(), time.Now())
			r := w.answered("n2", inventory.Report{Holdings: []inventory.Holding{{Project: "shop", Deployment: c.Workload("db").ID, Release: true, Server: true, Current: true, Webroot: true,
				Container: &inventory.Container{ID: container, State: "running", Health: fsm.HealthHealthy, AsSpec: true, StartedAt: started}}}}, time.Now(), time.Now())
			o := w.Observe(c.State(), time.Now())
			o.Inventories = map[string]inventory.Report{"n2": r}
			for _, b := range Plan(c.State(), o) {
				if note, ok := b.(fsm.HealthNote); ok {
					c.Must(t, note)
				}
			}
			return c.Workload("db").Instances[1].Restarts
		}
		report("a", 10)
		report("a", 20)
		c.CancelUpdate()
		report("b", 30)
		if c.Repair(); election {
			w = &Watch{}
			w.inherit(c.State(), time.Now())
		}
		if reverted, restarted := report("b", 30), report("b", 40); reverted != 1 || restarted != 2 {
			t.Errorf("election %v: %d restarts after the revert, and %d after another restart; want 1 and 2", election, reverted, restarted)
		}
	}
}

func TestAMissingContainerIsReportedOnce(t *testing.T) {
	if got := assessContainer(&inventory.Container{State: "missing", Reason: "the container does not exist"}, false).reason; got != "the container does not exist" {
		t.Errorf("the reason is %q", got)
	}
}

// crasher is the only replica of blog, in an engine that restarts it three times.
type crasher struct {
	*stage
	node      string
	container inventory.Container
	starts    int
}

func newCrasher(s *stage) *crasher {
	s.set(func() { s.create("d1", "blog", 1, "n1") })
	pass(time.Second)
	s.set(func() { s.until("d1", fsm.PhaseActive) })
	c := &crasher{stage: s, node: s.deployment("d1").Instances[0].Node, container: inventory.Container{ID: "c", AsSpec: true}}
	c.start(0)
	return c
}

func (c *crasher) start(engineCount int) {
	c.starts++
	c.container.State, c.container.Health, c.container.Reason = "running", fsm.HealthHealthy, ""
	c.container.Restarts, c.container.StartedAt = engineCount, fsm.Now()
	c.publish()
}

func (c *crasher) crash() {
	c.container.LastExit = "container exited with code 3"
	if c.container.Restarts < 3 {
		c.start(c.container.Restarts + 1)
		return
	}
	c.container.State, c.container.Health, c.container.Reason = "exited", fsm.HealthUnhealthy, c.container.LastExit
	c.publish()
}

func (c *crasher) runs() bool { return c.container.State == "running" }

func (c *crasher) publish() {
	now := c.container
	c.set(func() {
		c.says.holdings = map[string][]inventory.Holding{c.node: {{Project: "blog", Deployment: c.id("d1"), Release: true, Current: true, Webroot: true, Server: c.runs(), Container: &now}}}
	})
}

// An application exits every 12 s. The leader changes every 40 s, and no leader sees the restart that coincides with that.
func TestStatusOfACrashLoopAcrossLeaders(t *testing.T) {
	testtier.Slow(t)
	for _, level := range []fsm.Level{fsm.Level7, fsm.Level8} {
		onStage(t, nil, func(s *stage) {
			s.do(fsm.ClusterLevel{Level: level})
			c, term, looped := newCrasher(s), uint64(1), false
			for tick := 1; tick <= 150; tick++ { // 4 s per tick
				elects := tick%10 == 0
				if elects {
					s.stop()
				}
				switch {
				case elects && level < fsm.Level8: // the state has no baseline to detect such a restart
				case len(s.places(c.node)) > 0:
					c.start(0)
					s.runRepairs(c.node)
				case tick%3 == 0 && c.runs():
					c.crash()
				}
				if elects {
					term++
					s.f.Lead(term)
					s.run(term)
				}
				s.hints <- inventory.Hint{Node: c.node, Project: "blog"}
				pass(4 * time.Second)
				health, replica := s.health("blog"), s.deployment("d1").Instances[0]
				if health.Status.Serving() != c.runs() || replica.Restarts != c.starts-1 || looped && !replica.InCrashLoop() {
					t.Fatalf("level %d, tick %d: the container is %s after %d restarts; reported are %+v and %+v", level, tick, c.container.State, c.starts-1, health, replica)
				}
				if looped = replica.InCrashLoop(); looped && !strings.Contains(health.Reason, "crash loop: container exited with code 3") {
					t.Fatalf("level %d, tick %d: the reason is %q", level, tick, health.Reason)
				}
				if got := s.loop.Status().Reports[c.node].Report.Holdings[0].Container; got.State != c.container.State || got.Restarts != c.starts-1 {
					t.Fatalf("level %d, tick %d: the statistics have %+v", level, tick, got)
				}
			}
			if !looped || c.starts < 8 {
				t.Errorf("level %d: %d starts, crash loop %t", level, c.starts, looped)
			}
		})
	}
}

func TestAProjectThatCannotBeObservedIsUnknown(t *testing.T) {
	for name, fail := range map[string]func(s *stage, node string, on bool){
		"its node is away": func(s *stage, node string, on bool) {
			if s.silent[node] = 0; on {
				s.silent[node] = 5 * time.Second
			}
		},
		"its node does not report": func(s *stage, _ string, on bool) {
			if s.says.err = nil; on {
				s.says.err = errs.New(errs.Unavailable, "no answer")
			}
		},
		"its engine is down": func(s *stage, _ string, on bool) {
			if s.says.more = nil; on {
				s.says.more = func(_ string, _ inventory.Query, r *inventory.Report) { r.Engine = "connection refused" }
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				c := newCrasher(s)
				s.set(func() { fail(s, c.node, true) })
				pass(2 * time.Minute)
				if h := s.health("blog"); h.Status != fsm.HealthUnknown {
					t.Errorf("blog is %+v", h)
				}
				s.set(func() { fail(s, c.node, false) })
				pass(10 * time.Second)
				if h := s.health("blog"); h.Status != fsm.HealthHealthy {
					t.Errorf("afterwards blog is %+v", h)
				}
			})
		})
	}
}
