package reconcile

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
	"kontiki/inventory"
)

// engines makes the nodes report their containers accurately, and the nodes in down report a failing engine.
func (s *stage) engines(down map[string]bool) {
	s.set(func() {
		s.says.more = func(node string, _ inventory.Query, r *inventory.Report) {
			if down[node] {
				r.Engine = "connection refused"
				return
			}
			for d := range s.f.State().DeploymentsIn(fsm.StatusActive) {
				if d.Serves(node) {
					c := &inventory.Container{ID: hash(node + d.ID), State: "running", Health: fsm.HealthHealthy, AsSpec: true}
					r.Holdings = append(r.Holdings, inventory.Holding{Project: d.Project, Deployment: d.ID, Release: true, Current: true, Webroot: true, Server: true, Container: c})
				}
			}
		}
	})
}

func (s *stage) servedBy(name string) (nodes []string) {
	for _, i := range s.deployment(name).Instances {
		nodes = append(nodes, i.Node)
	}
	slices.Sort(nodes)
	return nodes
}

// A rollback to an image that no node can run anymore fails with the reason, instead of waiting forever.
func TestARollbackToAnotherPlatformFails(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.set(func() { s.must(fsm.ClusterLevel{Level: fsm.Level4}) })
		run := func(platform string) {
			s.set(func() {
				for _, n := range []string{"n1", "n2", "n3"} {
					s.must(fsm.NodeUpdate{ID: n, Engine: fsm.EngineDocker, Incarnation: n, Platform: platform})
				}
			})
		}
		run("linux/amd64")
		s.image("d1", 0)
		s.image("d2", 0)
		run("linux/riscv64")
		s.set(func() { s.must(fsm.DeploymentRollback{ID: s.id("d3"), Project: "blog", Target: s.id("d1")}) })
		pass(time.Minute)
		if f := s.deployment("d3").Failure; f == nil || f.Code != errs.NoEngine || !strings.Contains(f.Message, "linux/amd64") {
			t.Errorf("it ended with %+v", f)
		}
	})
}

// If a node's engine is down for the lost-node timeout, its containers move to other nodes, and the replica count is
// restored when it returns. An engine restart moves nothing.
func TestAnEngineThatStaysDownIsLost(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		nodes, down := []string{"n1", "n2", "n3"}, map[string]bool{}
		s.engines(down)
		s.set(func() {
			for _, n := range nodes {
				if err := s.engine(n, fsm.EngineDocker); err != nil {
					t.Fatal(err)
				}
			}
			s.must(s.app(fsm.SourceImage, "d1", "blog", 1))
		})
		pass(time.Second)
		s.set(func() { s.until("d1", fsm.PhaseActive) })
		pass(time.Minute)
		at := s.servedBy("d1")[0]
		turn := func(off bool, wait time.Duration) (placed int) {
			s.set(func() { down[at] = off })
			s.hints <- inventory.Hint{Node: at, What: "its engine"}
			pass(wait)
			for _, n := range nodes {
				placed += s.runRepairs(n)
			}
			pass(time.Second)
			return placed
		}
		for range 3 {
			if n := turn(true, 20*time.Second) + turn(false, 20*time.Second); n != 0 || !slices.Equal(s.servedBy("d1"), []string{at}) {
				t.Fatalf("its engine was restarted: %d orders, and it is served by %v", n, s.servedBy("d1"))
			}
		}
		turn(true, 20*time.Second)
		s.hush(at, 5*time.Second) // its machine reboots, and the node starts before the engine
		pass(10 * time.Second)
		s.hush(at, 0)
		if n := turn(true, 20*time.Second) + turn(false, 20*time.Second); n != 0 || len(s.servedBy("d1")) != 1 {
			t.Fatalf("its machine was started anew: %d orders, and it is served by %v", n, s.servedBy("d1"))
		}
		if n := turn(true, 40*time.Second); n != 1 || len(s.servedBy("d1")) != 2 {
			t.Fatalf("its engine stays down: %d orders, and it is served by %v", n, s.servedBy("d1"))
		}
		if n := turn(true, 10*time.Minute); n != 0 || len(s.servedBy("d1")) != 2 {
			t.Fatalf("long after that: %d orders, and it is served by %v", n, s.servedBy("d1"))
		}
		if n := turn(false, time.Minute); n != 0 || len(s.servedBy("d1")) != 1 {
			t.Fatalf("its engine is back: %d orders, and it is served by %v", n, s.servedBy("d1"))
		}
	})
}
