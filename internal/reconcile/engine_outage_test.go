package reconcile

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

// deploying starts an image deployment, runs it up to copying_files, and returns its target node.
func (s *stage) deploying(name string, nodes ...string) string {
	s.t.Helper()
	s.set(func() {
		for _, n := range []string{"n1", "n2", "n3"} {
			engine := fsm.EngineEmbedded
			if slices.Contains(nodes, n) {
				engine = fsm.EngineDocker
			}
			s.must(fsm.NodeUpdate{ID: n, Engine: engine, Incarnation: n})
		}
		s.must(s.app(fsm.SourceImage, name, "blog", 1))
	})
	synctest.Wait()
	s.set(func() { s.until(name, fsm.PhaseCopyingFiles) })
	synctest.Wait()
	return s.wantStatus(name, fsm.StatusRunning).Targets[0]
}

// failsAtEngine reports that the current step failed because the engine did not respond.
func (s *stage) failsAtEngine(name, node string) {
	s.t.Helper()
	s.set(func() {
		if err := s.report(name, node, &fsm.Failure{Node: node, Code: errs.DockerTimeout, Message: "no answer", Transient: true}); err != nil {
			s.t.Fatal(err)
		}
	})
	synctest.Wait()
}

// loses takes the node's engine down for at least ten seconds. Every attempt during that time fails.
func (s *stage) loses(name, node string) {
	s.t.Helper()
	s.engines(map[string]bool{node: true})
	for range 50 {
		if d := s.deployment(name); d.Status == fsm.StatusRunning && d.Step(d.Phase, node).State == fsm.StepPending {
			s.failsAtEngine(name, node)
		}
		pass(200 * time.Millisecond)
	}
}

// A deployment waits for an engine that is down, even with few attempts allowed and across a leader change. Failures
// just after the engine returns do not count either.
func TestADeploymentWaitsForTheEngine(t *testing.T) {
	testtier.Slow(t)
	for _, attempts := range []int{1, 3} {
		for _, successor := range []bool{false, true} {
			onStage(t, func(s *fsm.Settings) { s.MaxAttempts = attempts }, func(s *stage) {
				s.engines(nil)
				node := s.deploying("d1", "n2")
				s.loses("d1", node)
				lost := s.wantStatus("d1", fsm.StatusRunning).Attempt
				pass(time.Minute)
				if successor {
					s.stop()
					s.f.Lead(2)
					s.run(2)
				}
				pass(2 * time.Minute)
				s.wantAttempt("d1", lost)
				s.engines(nil)
				pass(10 * time.Second)
				s.wantAttempt("d1", lost+1)
				s.failsAtEngine("d1", node)
				pass(time.Minute + 10*time.Second)
				for counted := range attempts {
					s.wantAttempt("d1", lost+2+counted)
					s.failsAtEngine("d1", node)
					pass(time.Minute + 10*time.Second)
				}
				if f := s.wantStatus("d1", fsm.StatusFailed).Failure; f.Code != errs.DockerTimeout {
					t.Errorf("it failed with %+v", f)
				}
			})
		}
	}
}

// If the engine stays down, the deployment fails with the resulting error.
func TestLongEngineOutageFailsTheDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.engines(nil)
		node := s.deploying("d1", "n2")
		s.loses("d1", node)
		pass(4*time.Minute + 30*time.Second)
		s.wantStatus("d1", fsm.StatusRunning)
		pass(30 * time.Second)
		if f := s.wantStatus("d1", fsm.StatusFailed).Failure; f.Code != errs.DockerTimeout || f.Node != node {
			t.Errorf("it failed with %+v", f)
		}
	})
}

// A flapping engine also fails the deployment.
func TestFlappingEngineFailsTheDeployment(t *testing.T) {
	testtier.Slow(t)
	onStage(t, nil, func(s *stage) {
		s.engines(nil)
		node := s.deploying("d1", "n2")
		for range 15 {
			s.loses("d1", node)
			s.engines(nil)
			pass(70 * time.Second)
		}
		if f := s.wantStatus("d1", fsm.StatusFailed).Failure; f.Code != errs.DockerTimeout {
			t.Errorf("it failed with %+v", f)
		}
	})
}

// Another node takes over when the engine counts as lost.
func TestAnotherNodeTakesOverFromALostEngine(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.engines(nil)
		node := s.deploying("d1", "n1", "n2")
		s.loses("d1", node)
		if d := s.wantStatus("d1", fsm.StatusRunning); d.Targets[0] != node {
			t.Errorf("after 10 s it is for %v", d.Targets)
		}
		pass(40 * time.Second)
		if d := s.wantStatus("d1", fsm.StatusRunning); d.Targets[0] == node {
			t.Error("nobody has taken over")
		}
	})
}
