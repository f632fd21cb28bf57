package agent

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// open lists n1's open repairs.
func open(s *stage) (all []*fsm.Repair) {
	for r := range s.f.State().PendingRepairs("n1") {
		all = append(all, r)
	}
	return all
}

// elsewhere makes a deployment live on n2 only. The test simulates n2.
func (s *stage) elsewhere(n int, project string) {
	s.t.Helper()
	s.queue(n, project)
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n2", Targets: []string{"n2"}})
	manifest := digestOf([]byte("manifest"))
	s.disk.set(func() { s.disk.remote[manifest] = true })
	for d := s.get(n); d.Status == fsm.StatusRunning; d = s.get(n) {
		r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: "n2"}
		if d.Phase == fsm.PhaseBuilding {
			r.Artifact = &fsm.Artifact{Content: d.Source.Digest, Format: "tar", Manifest: manifest}
		}
		s.must(r)
	}
	s.want(n, fsm.StatusActive)
}

func (s *stage) wantDone(r *fsm.Repair) {
	s.t.Helper()
	if r = s.repair(r.ID); r.State != fsm.StepDone {
		s.t.Fatalf("the repair is %+v\n%s", r, s.log.String())
	}
}

func TestPlace(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
		if d := s.get(1); !d.Serves("n1") {
			t.Errorf("instances %v", d.Instances)
		}
		s.wantDisk(served(1, "blog")...)
	})
}

// A release that is retired from a drained node and placed there again is complete, including the "current" link, even
// if both happen at the same time.
func TestPlaceAfterRetire(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		for range 2 {
			s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)}))
			s.wantDisk(served(1, "blog")...)
			s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(1)}))
			s.wantDisk()
		}
	})
}

// A failed placement is retried with backoff until it succeeds.
func TestPlaceRetries(t *testing.T) {
	for _, call := range []string{"Sites.EnsureRelease", "Sites.EnsureWebroot"} {
		onStage(t, nil, func(s *stage) {
			s.elsewhere(1, "blog")
			s.disk.failing(call, 3, errs.New(errs.DiskFull, "no room"))
			r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
			if r.Attempt != 2 || r.State != fsm.StepPending || !strings.Contains(r.Message, "no room") {
				t.Errorf("after the first failure: %+v", r)
			}
			pass(2 * time.Second)
			s.wantDone(r)
			if got := s.repair(r.ID).Attempt; got != 4 {
				t.Errorf("done in attempt %d", got)
			}
		})
	}
}

// A repair that failed because the engine was down is retried as soon as the engine is back, and its backoff is reset.
func TestRepairsResumeWhenTheEngineReturns(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.failing("Sites.EnsureWebroot", math.MaxInt64, errs.New(errs.DockerError, "the engine does not answer"))
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		pass(5 * time.Minute)
		tried := s.repair(r.ID).Attempt
		s.disk.failing("Sites.EnsureWebroot", 2, errs.New(errs.DockerError, "it is still starting"))
		s.agent.EngineRecovered()
		pass(time.Second)
		s.wantDone(r)
		if got := s.repair(r.ID).Attempt; got != tried+2 {
			t.Errorf("done in attempt %d, the engine was back in attempt %d", got, tried)
		}
	})
}

// A deployment that was replaced while the order waited is neither placed nor recorded as placed.
func TestPlaceOfAReplacedDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.stop()
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		s.elsewhere(2, "blog")
		s.start()
		synctest.Wait()
		s.wantDone(r)
		s.wantDisk()
		if s.get(1).Serves("n1") {
			t.Errorf("instances %v", s.get(1).Instances)
		}
	})
}

func TestCleanup(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.deploy(2, "blog")
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(1)}))
		s.wantDisk(served(2, "blog")...)
		if s.get(1).Serves("n1") {
			t.Error("it is still said to serve")
		}
	})
}

// The live deployment is never removed, whoever orders it.
func TestCleanupLeavesTheActiveOne(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		if err := s.f.Try(fsm.RepairOrder{Repair: fsm.RepairCleanup, Node: "n1", Project: "blog", Deployment: id(1)}); errs.CodeOf(err) != errs.Conflict {
			t.Errorf("the order is taken: %v", err)
		}
		err := s.agent.cleanup(t.Context(), &fsm.Repair{Kind: fsm.RepairCleanup, Project: "blog", Deployment: id(1)}) // nor by an order from an older log
		if errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), "is active and cannot be removed") {
			t.Errorf("cleanup: %v", err)
		}
		s.wantDisk(served(1, "blog")...)
	})
}

// A node that was left out of the live deployment removes its copy, including the server.
func TestCleanupOfADeploymentLiveOnOtherNodes(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.set(func() { s.disk.releases["blog/"+id(1)], s.disk.servers["blog"] = true, true })
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(1)}))
		s.wantDisk()
	})
}

// A member can join a database on a node that was just left out of its deployment.
func TestPlaceWaitsForAnEarlierCleanup(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.failing("Sites.Prune", 2, errs.New(errs.DiskFull, "no room"))
		s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(1)})
		s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		pass(time.Minute)
		if !s.get(1).Serves("n1") || len(open(s)) != 0 {
			t.Errorf("the replicas are %v, and the pending repairs %+v", s.get(1).Instances, open(s))
		}
		s.wantDisk(served(1, "blog")...)
	})
}

func TestForgetAndCleanupRetry(t *testing.T) {
	for _, call := range []string{"SiteServers.RemoveServer", "Sites.Prune"} {
		onStage(t, nil, func(s *stage) {
			s.deploy(1, "blog")
			s.disk.failing(call, 1, errs.New(errs.DockerTimeout, "no answer"))
			s.must(fsm.ProjectDelete{Name: "blog"})
			pass(time.Second)
			s.wantDisk()
			s.disk.on(hanging("Prober.Probe"))
			s.deploy(2, "shop")
			s.disk.failing(call, 1, errs.New(errs.DockerTimeout, "no answer"))
			s.must(fsm.DeploymentCancel{ID: id(2)})
			pass(time.Second)
			s.wantDisk()
		})
	}
}

func TestBlobRepairs(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.set(func() { s.disk.remote[digestOf([]byte("x"))] = true })
		x := digestOf([]byte("x"))
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Digest: x}))
		if b := s.f.State().Blob(x); b == nil || !peek(s.disk, s.disk.blobs, x) {
			t.Errorf("blob %+v", b)
		}
		drop := s.order(fsm.RepairOrder{Repair: fsm.RepairDropBlob, Digest: x})
		pass(dropDelay - time.Second)
		if !peek(s.disk, s.disk.blobs, x) {
			t.Error("the blob went before an upload of the same content could show that it is needed")
		}
		pass(time.Second)
		s.wantDone(drop)
		if s.f.State().Blob(x) != nil || peek(s.disk, s.disk.blobs, x) {
			t.Error("the blob is still there")
		}
	})
}

// A failing blob fetch is abandoned when the project is deleted. The order names no project, so it does not end with
// the project.
func TestAFetchEndsWhenNothingNeedsTheBlob(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.failing("Blobs.Ensure", 1<<30, errs.New(errs.DiskFull, "no room"))
		digest := s.get(1).Artifact.Manifest
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Digest: digest})
		pass(time.Hour)
		if r = s.repair(r.ID); r.State != fsm.StepPending {
			t.Errorf("the repair is %+v", r)
		}
		s.must(fsm.ProjectDelete{Name: "blog"})
		pass(time.Minute)
		s.wantDone(r)
		if b := s.f.State().Blob(digest); b != nil {
			t.Errorf("blob %+v", b)
		}
	})
}

// An archive or manifest that became needed after its removal was ordered is kept, and is recorded as present.
func TestNeededBlobsStay(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		d := s.get(1)
		for _, digest := range []string{d.Source.Digest, d.Artifact.Manifest} {
			r := s.order(fsm.RepairOrder{Repair: fsm.RepairDropBlob, Digest: digest})
			pass(time.Minute)
			s.wantDone(r)
			if b := s.f.State().Blob(digest); b == nil || !peek(s.disk, s.disk.blobs, digest) {
				t.Errorf("blob %s: %+v", digest, b)
			}
		}
	})
}

// An agent that crashes while placing a release removes its partial work if the release was replaced before the
// restart. If only the report was lost and the node serves the release, the agent keeps it.
func TestPlaceInterruptedAndReplaced(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.on(hanging("Sites.EnsureWebroot"))
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		s.wantDisk("release blog/"+id(1), "server blog")
		s.stop()
		s.elsewhere(2, "blog")
		s.disk.on(nil)
		s.start()
		synctest.Wait()
		s.wantDone(r)
		s.wantDisk()
		s.deploy(3, "blog")
		s.deploy(4, "blog")
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(3)}))
		if !peek(s.disk, s.disk.releases, "blog/"+id(3)) {
			t.Error("a release that serves was removed")
		}
	})
}

// A repair that is withdrawn while it waits for its lock or its next attempt ends without a report.
func TestWithdrawnRepairs(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.disk.on(hanging("Prober.Probe"))
		s.deploy(2, "blog")
		pass(aheadFor) // working ahead is abandoned, and the phase starts
		for _, kind := range []fsm.RepairKind{fsm.RepairCleanup, fsm.RepairForget} {
			r := s.order(fsm.RepairOrder{Repair: kind, Project: "blog", Deployment: id(4)})
			pass(time.Second)
			if r = s.repair(r.ID); r.Attempt != 1 || r.State != fsm.StepPending {
				t.Errorf("repair %+v", r)
			}
		}
		s.stop()
		s.disk.on(nil)
		s.start()
		pass(time.Second)
		s.want(2, fsm.StatusActive)
	})
}

// A repair kind from a newer version fails with a hint instead of being reported as done.
func TestUnknownRepair(t *testing.T) {
	a := New(Config{Node: "n1"})
	err := a.repair(context.Background(), &fsm.Repair{Kind: "dance"}, &stepLog{}, &fsm.RepairReport{})
	if errs.CodeOf(err) != errs.UnknownCommand || errs.From(err).Hint == "" {
		t.Errorf("error %v", err)
	}
}

func TestRefusedRepairReport(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.f.Interrupt(func(cmd fsm.Command) error {
			if cmd.Kind == "repair.report" {
				return errs.New(errs.TooLarge, "no")
			}
			return nil
		}, nil)
		s.disk.on(hanging("Blobs.Ensure"))
		s.disk.set(func() { s.disk.remote[digestOf([]byte("x"))] = true })
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairFetchBlob, Digest: digestOf([]byte("x"))})
		s.stop() // ends a repair that hangs
		s.disk.on(nil)
		go s.start()
		s.f.Interrupt(func(cmd fsm.Command) error { s.f.Interrupt(nil, nil); return errs.New(errs.TooLarge, "no") }, nil)
		pass(time.Second)
		s.wantDone(r)
		if !strings.Contains(s.log.String(), "failed to record the result of an automatic repair") {
			t.Error("nothing is said")
		}
	})
}

// Repairs that hang or wait for a retry do not use up the job slots of deployment steps.
func TestRepairsDoNotHoldUpDeployments(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Blobs.Drop"))
		for i := range 50 {
			s.must(fsm.RepairOrder{Repair: fsm.RepairDropBlob, Node: "n1", Digest: digestOf(fmt.Append(nil, i))})
		}
		pass(dropDelay)
		s.deploy(1, "shop")
		pass(time.Second)
		s.want(1, fsm.StatusActive)
	})
}
