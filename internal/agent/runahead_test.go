package agent

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// reportsOf returns a counter of the step reports that are applied until the stage's first deployment ends.
func reportsOf(s *stage) *atomic.Int32 {
	n := new(atomic.Int32)
	s.f.Interrupt(nil, func(cmd fsm.Command) error {
		if cmd.Kind == "step.report" {
			n.Add(1)
		}
		return nil
	})
	return n
}

// Deploying an uploaded site on one node takes three reports. Each phase still has its own log, step and message.
func TestAStaticDeploymentTakesThreeReports(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		n := reportsOf(s)
		s.deploy(1, "blog")
		d := s.want(1, fsm.StatusActive)
		if n.Load() != 3 {
			t.Errorf("it takes %d reports", n.Load())
		}
		for _, p := range fsm.Phases[1:7] {
			if step := d.Step(p, "n1"); step == nil || step.State != fsm.StepDone || step.Attempt != 1 {
				t.Errorf("step of %s: %+v", p, step)
			}
			log := peek(s.disk, s.disk.logs, id(1)+"/"+string(p)+"-1").String()
			if !strings.Contains(log, " info started "+string(p)+"\n") || !strings.Contains(log, " info done in ") {
				t.Errorf("log of %s: %q", p, log)
			}
		}
	})
}

// Work that fails when run ahead of its phase runs again in that phase, as the first attempt. The log explains the
// repetition.
func TestFailedRunAheadIsRetriedInItsPhase(t *testing.T) {
	for call, phase := range map[string]fsm.Phase{"Sites.Manifest": fsm.PhaseBuilding, "Sites.EnsureWebroot": fsm.PhaseCreatingSymlinks,
		"Prober.Probe": fsm.PhaseHealthCheck} {
		t.Run(call, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				n := reportsOf(s)
				s.disk.failing(call, 1, errs.New(errs.DiskFull, "no room"))
				s.deploy(1, "blog")
				d := s.want(1, fsm.StatusActive)
				if step := d.Step(phase, "n1"); n.Load() != 4 || step.Attempt != 1 || step.Failure != nil {
					t.Errorf("%d reports, step %+v", n.Load(), step)
				}
				if log := peek(s.disk, s.disk.logs, id(1)+"/"+string(phase)+"-1").String(); strings.Count(log, "started "+string(phase)) != 2 ||
					!strings.Contains(log, " info deferred: ") || !strings.Contains(log, "no room") {
					t.Errorf("log %q", log)
				}
			})
		})
	}
}

// A panic in work that runs ahead does not fail the phase that has just completed.
func TestPanicAhead(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(func(_ context.Context, call string) error {
			if call == "Sites.Manifest" {
				panic("index out of range")
			}
			return nil
		})
		s.deploy(1, "blog")
		if f := s.failed(1, errs.Internal); f.Phase != fsm.PhaseBuilding || f.Stack == "" {
			t.Errorf("failure %+v", f)
		}
	})
}

// Users see a phase end before a long one begins: work that runs ahead is abandoned if it is slow, and is not started
// for large uploads.
func TestLongWorkDoesNotRunAhead(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Sites.Manifest"))
		s.deploy(1, "blog")
		pass(aheadFor / 2)
		if d := s.get(1); d.Phase != fsm.PhasePullingSource {
			t.Errorf("it is in %s", d.Phase)
		}
		pass(aheadFor)
		if d := s.get(1); d.Phase != fsm.PhaseBuilding || s.disk.count("Sites.Manifest") != 2 {
			t.Errorf("it is in %s", d.Phase)
		}
	})
	large := &step{d: &fsm.Deployment{Source: fsm.Source{Type: fsm.SourceUpload, Size: aheadMaxBytes + 1}}}
	if large.ahead(fsm.PhaseBuilding) != nil {
		t.Error("a large upload is looked through ahead")
	}
}

// A node that stops while working ahead reports nothing, and resumes at the same step after a restart.
func TestStopWhileWorkingAhead(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Sites.EnsureWebroot"))
		s.deploy(1, "blog")
		s.stop()
		if d := s.get(1); d.Phase != fsm.PhaseCopyingFiles || d.Step(d.Phase, "n1").State != fsm.StepPending {
			t.Errorf("it is in %s", d.Phase)
		}
		s.disk.on(nil)
		s.start()
		synctest.Wait()
		s.want(1, fsm.StatusActive)
		s.wantDisk(served(1, "blog")...)
	})
}

// The deployment waits for all targets: n1 creates its links and runs its health check ahead, while n2 is slow.
func TestRunAheadWaitsForOtherTargets(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.queue(1, "blog")
		s.must(fsm.DeploymentStart{ID: id(1), Builder: "n1", Targets: []string{"n1", "n2"}})
		for _, p := range fsm.Phases[3:7] {
			pass(time.Minute)
			d := s.get(1)
			if d.Phase != p || d.Step(p, "n1").State != fsm.StepDone {
				t.Fatalf("it is in %s: %+v", d.Phase, d.Steps)
			}
			s.must(fsm.StepReport{Deployment: d.ID, Phase: p, Attempt: 1, Node: "n2"})
		}
		s.want(1, fsm.StatusActive)
	})
}

// Builds are slow, so the node reports that it has the source before it starts to build.
func TestBuildDoesNotRunAhead(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.found = Inspection{Kind: fsm.ArtifactImage} })
		s.disk.on(hanging("Images.Build"))
		s.deploy(1, "blog")
		if d := s.get(1); d.Phase != fsm.PhaseBuilding || s.disk.count("Images.Build") != 1 {
			t.Errorf("it is in %s", d.Phase)
		}
		if log := peek(s.disk, s.disk.logs, id(1)+"/building-1").String(); !strings.Contains(log, " info deferred: the image build must wait until another build on this node finishes\n") {
			t.Errorf("log %q", log)
		}
	})
}
