package reconcile

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// answers holds the test nodes' inventories and counts the polls.
type answers struct {
	holdings map[string][]inventory.Holding
	more     func(node string, q inventory.Query, r *inventory.Report) // adds to the report
	err      error
	hang     bool
	asked    map[string]int
	looks    []string // polls of single projects, as node:projects
}

func (s *stage) inventory(ctx context.Context, node string, q inventory.Query) (inventory.Report, error) {
	var hang bool
	var err error
	r := inventory.Report{Projects: q.Projects, Deep: q.Deep}
	s.set(func() {
		s.says.asked[node]++
		if len(q.Projects) > 0 {
			s.says.looks = append(s.says.looks, node+":"+strings.Join(q.Projects, ","))
		}
		hang, err = s.says.hang, s.says.err
		for _, h := range s.says.holdings[node] {
			if len(q.Projects) == 0 || slices.Contains(q.Projects, h.Project) {
				r.Holdings = append(r.Holdings, h)
			}
		}
		if s.says.more != nil {
			s.says.more(node, q, &r)
		}
	})
	if hang {
		<-ctx.Done()
		return inventory.Report{}, ctx.Err()
	}
	return r, err
}

// places returns the node's pending place orders.
func (s *stage) places(node string) []*fsm.Repair {
	return slices.DeleteFunc(orders(s.f.State(), node), func(r *fsm.Repair) bool { return r.Kind != fsm.RepairPlace })
}

func (s *stage) wantOrders(node string, want int) {
	s.t.Helper()
	if open := s.places(node); len(open) != want {
		s.t.Fatalf("%s has %d open orders, want %d: %+v", node, len(open), want, open)
	}
}

// lost makes n2 report the project's server as missing.
func (s *stage) lost(name string) {
	s.set(func() {
		s.says.holdings = map[string][]inventory.Holding{"n2": {{Project: "blog", Deployment: s.id(name), Release: true, Current: true, Webroot: true}}}
	})
}

func (s *stage) activate(name, project string) {
	s.t.Helper()
	s.queue(name, project)
	s.set(func() { s.until(name, fsm.PhaseActive) })
	pass(time.Second)
}

// The next full pass detects a missing server and orders one repair.
func TestIncompleteReplicaIsPlacedAgain(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		pass(time.Minute)
		s.wantOrders("n2", 0)
		s.lost("d1")
		pass(time.Minute + time.Second)
		s.wantOrders("n2", 1)
		s.wantOrders("n1", 0)
		pass(10 * time.Minute)
		s.wantOrders("n2", 1)
		r := s.places("n2")[0]
		if r.Kind != fsm.RepairPlace || r.Deployment != s.id("d1") || r.Reason != "the project's web server is stopped or unhealthy" {
			t.Errorf("order %+v", r)
		}
		s.set(func() { s.says.holdings = nil }) // before the report, which makes the leader poll again
		s.do(fsm.RepairReport{ID: r.ID, Node: "n2", Attempt: 1, Instance: fsm.Instance{Node: "n2"}})
		pass(10 * time.Minute)
		s.wantOrders("n2", 0)
	})
}

// A failed poll does not change a node's health, and a node that hangs does not block the others.
func TestMissingResponseIsNotAHealthStatus(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		s.lost("d1")
		s.set(func() { s.says.err = errs.New(errs.DockerTimeout, "no answer") })
		pass(5 * time.Minute)
		s.wantOrders("n2", 0)
		s.set(func() { s.says.hang = true })
		pass(time.Minute)
		s.activate("d2", "shop")
		s.wantStatus("d2", fsm.StatusActive)
		s.set(func() { s.says.hang, s.says.err = false, nil })
		pass(time.Minute + pollTimeout)
		s.wantOrders("n2", 1)
	})
}

// A node with a failing engine gets no new work. Only that node is polled again, with capped exponential backoff, even
// if it does not respond. Once the engine is healthy, it gets the pending work.
func TestNodeWithAFailingEngineIsPolledAgainSoon(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		failing, asked := true, []time.Duration(nil)
		start := time.Now()
		s.set(func() {
			s.says.more = func(node string, q inventory.Query, r *inventory.Report) {
				if node == "n3" && failing {
					asked = append(asked, time.Since(start))
					r.Engine = "no answer"
				}
			}
		})
		s.hints <- inventory.Hint{Node: "n3", What: "it is told"}
		pass(500 * time.Millisecond)
		s.activate("d1", "blog")
		if d := s.deployment("d1"); len(d.Instances) != 2 || d.Serves("n3") {
			t.Fatalf("it is served by %+v", d.Instances)
		}
		n1 := s.asked("n1")
		pass(30 * time.Second)
		s.wantOrders("n3", 0)
		var seconds []int
		s.set(func() {
			for _, at := range asked {
				if at >= time.Second { // earlier polls come from the hint and the regular schedule
					seconds = append(seconds, int(at.Seconds()))
				}
			}
		})
		if want := []int{1, 3, 7, 15, 23, 31}; !slices.Equal(seconds, want) || s.asked("n1") != n1 {
			t.Errorf("n3 was asked after %v seconds, want %v; n1 %d times", seconds, want, s.asked("n1")-n1)
		}
		s.set(func() { s.says.err = errs.New(errs.Unavailable, "no answer") })
		pass(maxEnginePollInterval + time.Second)
		s.set(func() { s.says.err, failing = nil, false })
		pass(maxEnginePollInterval + time.Second)
		s.wantOrders("n3", 1)
	})
}

// All reachable nodes are polled when a leader starts, soon after a node returns, and then every minute.
func TestWhichNodesArePolled(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.hush("n3", time.Minute)
		pass(time.Second)
		asked := func(node string) (n int) { s.set(func() { n = s.says.asked[node] }); return n }
		before := asked("n3")
		pass(5 * time.Minute)
		if asked("n3") != before || asked("n1") < 5 {
			t.Errorf("n3, out of contact, was asked %d times; n1 %d times", asked("n3")-before, asked("n1"))
		}
		s.hush("n3", 0)
		pass(time.Second)
		if asked("n3") != before+1 {
			t.Errorf("n3 is back and was asked %d times", asked("n3")-before)
		}
	})
}

// A poll that is requested during a round runs in another round right after it.
func TestRequestedRoundRunsNext(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.hush("n3", time.Minute)
		pass(time.Second)
		s.set(func() { s.says.hang = true })
		pass(time.Minute)
		var before int
		s.set(func() { before = s.says.asked["n3"]; s.says.hang = false })
		s.hush("n3", 0)
		pass(pollTimeout + time.Second)
		s.set(func() {
			if s.says.asked["n3"] == before {
				t.Error("n3 came back while the others were asked, and was not asked")
			}
		})
	})
}

// If a node omits a deployment that it serves, or does not respond to a full poll, it is polled again before the next
// full pass. A node that has just restarted may still be restoring it.
func TestOmittedDeploymentIsPolledAgain(t *testing.T) {
	for what, change := range map[string]func(s *stage){
		"it is left out": func(s *stage) { s.hints <- inventory.Hint{Node: "n2", Project: "blog"} },
		"no answer": func(s *stage) {
			s.set(func() { s.says.err = errs.New(errs.Unavailable, "it is catching up") })
			s.hints <- inventory.Hint{Node: "n2"}
		},
	} {
		t.Run(what, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				s.activate("d1", "blog")
				pass(time.Second)
				change(s)
				pass(5 * time.Second)
				s.wantOrders("n2", 0)
				s.set(func() { s.says.err = nil })
				s.lost("d1")
				pass(15 * time.Second)
				s.wantOrders("n2", 1)
			})
		})
	}
}

// A flapping engine, or a disk that hovers at its limit, does not cause polls of other nodes.
func TestFlappingNodeDoesNotTriggerOtherPolls(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.activate("d1", "blog")
		s.whole("d1", "blog")
		pass(10 * time.Second)
		turn := 0
		s.set(func() {
			s.says.more = func(node string, _ inventory.Query, r *inventory.Report) {
				if node != "n2" {
					return
				}
				r.Disk = inventory.Disk{Total: 100 << 30, Free: int64(4+turn%3) << 30}
				if turn++; turn%2 == 0 {
					r.Engine = "no answer"
				}
			}
		})
		n1, n2 := s.asked("n1"), s.asked("n2")
		for range 40 {
			s.hints <- inventory.Hint{Node: "n2", Project: "blog"}
			pass(time.Second)
		}
		if s.asked("n2") < n2+40 || s.asked("n1") != n1 {
			t.Errorf("n2 was asked %d times, n1 %d", s.asked("n2")-n2, s.asked("n1")-n1)
		}
	})
}

// A node whose disk was too full gets work again only once it has a margin of free space.
func TestFullDiskNeedsHeadroomToRecover(t *testing.T) {
	var w Watch
	at := time.Now()
	for i, c := range []struct {
		free int64 // of 100
		full bool
	}{{6, false}, {4, true}, {5, true}, {6, true}, {7, false}, {6, false}, {4, true}, {50, false}} {
		w.answered("n1", inventory.Report{Disk: inventory.Disk{Total: 100 << 30, Free: c.free << 30}}, at, at)
		if got := w.hosts["n1"].Full(); got != c.full {
			t.Errorf("answer %d, %d %% free: full is %t", i, c.free, got)
		}
	}
}
