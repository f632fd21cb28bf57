package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// refusing returns a hook that fails a call while unhealthy returns true.
func refusing(call string, unhealthy func() bool) func(context.Context, string) error {
	return func(_ context.Context, made string) error {
		if made == call && unhealthy() {
			return errs.New(errs.Unhealthy, "connection refused")
		}
		return nil
	}
}

// A placed release gets no traffic until it has passed its health check.
func TestPlaceWaitsUntilTheReplicaResponds(t *testing.T) {
	for name, image := range map[string]bool{"site": false, "image": true} {
		t.Run(name, func(t *testing.T) {
			onStage(t, nil, func(s *stage) {
				check := "Prober.Probe"
				if image {
					check = "Containers.CheckContainer"
					s.imageElsewhere(1)
				} else {
					s.elsewhere(1, "shop")
				}
				answers := time.Now().Add(5 * time.Second)
				s.disk.on(refusing(check, func() bool { return time.Now().Before(answers) }))
				r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
				pass(4 * time.Second)
				if s.get(1).Serves("n1") {
					t.Error("users are sent to what does not answer")
				}
				pass(time.Minute)
				s.wantDone(r)
				if !s.get(1).Serves("n1") || s.disk.count("Prober.Routed") == 0 {
					t.Errorf("instances %v, routes looked at %d times", s.get(1).Instances, s.disk.count("Prober.Routed"))
				}
			})
		})
	}
}

// A running health check neither keeps a replaced deployment nor delays its removal.
func TestPlaceOfADeploymentReplacedWhileStarting(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.imageElsewhere(1)
		s.disk.on(refusing("Containers.CheckContainer", func() bool { return true }))
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)})
		s.wantRunning(1)
		s.imageElsewhere(2)
		pass(time.Second)
		s.wantDone(r)
		s.wantRunning()
		if s.get(1).Serves("n1") {
			t.Errorf("instances %v", s.get(1).Instances)
		}
	})
}

// A drain can retire a replica while the node is still starting it after a reboot.
func TestAReplicaThatIsRetiredWhileItResumesIsStopped(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.imageElsewhere(1)
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)}))
		s.stop()
		s.disk.set(func() { clear(s.disk.containers) })
		unblock := s.block("Containers.EnsureContainer")
		s.start()
		synctest.Wait()
		r := s.order(fsm.RepairOrder{Repair: fsm.RepairRetire, Project: "shop", Deployment: id(1)})
		pass(time.Minute)
		unblock()
		s.wantDone(r)
		pass(time.Second)
		s.wantRunning()
	})
}

// Repairing a release that already serves does not wait until it is healthy. It gets traffic in any case, and other
// repairs must not wait for a release that stays unhealthy.
func TestPlaceOfALiveDeploymentDoesNotWait(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		s.want(1, fsm.StatusActive)
		s.disk.on(refusing("Containers.CheckContainer", func() bool { return true }))
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "shop", Deployment: id(1)}))
	})
}

// imageElsewhere makes version n of the shop live on n2 only. The test simulates n2.
func (s *stage) imageElsewhere(n int) {
	s.t.Helper()
	reference, ref := s.version(n, false)
	s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Create: true, Spec: appSpec(func(spec *fsm.Spec) { spec.Health.StartPeriod = 30_000 }),
		Source: ofImage(reference)})
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n2", Targets: []string{"n2"}})
	for d := s.get(n); d.Status == fsm.StatusRunning; d = s.get(n) {
		r := fsm.StepReport{Deployment: d.ID, Phase: d.Phase, Attempt: 1, Node: "n2"}
		if d.Phase == fsm.PhasePullingSource {
			r.Artifact = &fsm.Artifact{Kind: fsm.ArtifactImage, Bytes: ref.Bytes, Image: &ref}
		}
		s.must(r)
	}
	s.want(n, fsm.StatusActive)
	synctest.Wait()
}
