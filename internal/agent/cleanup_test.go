package agent

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// A failed redeploy does not affect the live deployment. A failed first deployment leaves nothing behind, not even the
// server.
func TestFailedDeploymentsCleanUp(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Prober.Probe"))
		s.deploy(1, "blog")
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(time.Second)
		s.wantDisk()
		s.disk.on(nil)
		s.deploy(2, "blog")
		s.disk.on(hanging("Prober.Probe"))
		s.deploy(3, "blog")
		s.must(fsm.DeploymentCancel{ID: id(3)})
		pass(time.Second)
		s.wantDisk(served(2, "blog")...)
	})
}

// The server is kept while the node has an order to place another release of the project.
func TestCleanupKeepsTheServerOfAPendingDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.elsewhere(1, "blog")
		s.disk.on(hanging("Sites.EnsureWebroot"))
		s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(1)})
		a := New(Config{Node: "n1", Replica: s.f})
		if !a.usesServer(s.f.State(), &fsm.Repair{Project: "blog", Deployment: id(7)}) {
			t.Error("the server is not said to be of use")
		}
	})
}

// Two orders to place deployments that have since been replaced leave no server behind, even if the report of the first
// is delayed.
func TestPlacingReplacedDeploymentsLeavesNoServer(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Prober.Probe"))
		for n := 1; n <= 2; n++ {
			s.elsewhere(n, "blog")
			s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: "blog", Deployment: id(n)})
		}
		if !strings.Contains(s.disk.has(), "server blog") {
			t.Fatalf("on the disk is\n%s", s.disk.has())
		}
		s.stop()
		s.elsewhere(3, "blog")
		s.disk.on(nil)
		s.f.Interrupt(func(fsm.Command) error { return errs.New(errs.NoLeader, "there is an election") }, nil)
		s.start()
		pass(5 * time.Second)
		s.f.Interrupt(nil, nil)
		pass(5 * time.Second)
		s.wantDisk()
		if len(open(s)) != 0 {
			t.Errorf("open: %+v", open(s)[0])
		}
	})
}

func TestForget(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.deploy(2, "shop")
		s.must(fsm.ProjectDelete{Name: "blog"})
		s.wantDisk(served(2, "shop")...)
		if len(open(s)) != 0 {
			t.Errorf("open: %+v", open(s))
		}
	})
}

// A new project with the same name keeps its releases. The old project's last release is removed once the current link
// no longer points to it.
func TestForgetKeepsTheNewProject(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.stop()
		s.must(fsm.ProjectDelete{Name: "blog"})
		s.disk.set(func() { s.disk.releases["blog/"+id(2)] = true })
		s.queue(2, "blog")
		s.start()
		synctest.Wait()
		if got := s.disk.has(); !strings.Contains(got, "release blog/"+id(2)) {
			t.Fatalf("on the disk is\n%s", got)
		}
		s.must(fsm.DeploymentStart{ID: id(2), Builder: "n1", Targets: []string{"n1"}})
		pass(time.Minute)
		s.want(2, fsm.StatusActive)
		s.wantDisk(served(2, "blog")...)
		if len(open(s)) != 0 {
			t.Errorf("open: %+v", open(s)[0])
		}
	})
}

// A project's server is removed when the node has nothing left to serve, even if a deployment is in progress on another
// node. A deployment in progress on this node keeps it.
func TestUnusedServerIsRemoved(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.disk.on(hanging("Prober.Probe"))
		s.deploy(1, "blog")
		s.stop()
		s.must(fsm.DeploymentCancel{ID: id(1)})
		s.queue(2, "blog")
		s.must(fsm.DeploymentStart{ID: id(2), Builder: "n2", Targets: []string{"n2"}})
		s.start()
		synctest.Wait()
		s.wantDisk()
		s.must(fsm.DeploymentCancel{ID: id(2)})
		s.deploy(3, "blog") // hangs in its health check
		s.order(fsm.RepairOrder{Repair: fsm.RepairForget, Project: "blog"})
		s.stop()
		a := New(Config{Node: "n1", Replica: s.f})
		if !a.usesServer(s.f.State(), &fsm.Repair{Project: "blog", Deployment: id(1)}) {
			t.Error("the server of a release under way is said to be of no use")
		}
		s.disk.on(nil)
		s.start()
		pass(time.Second)
		s.wantDisk(served(3, "blog")...)
	})
}

// A node that no longer serves the project's live release still removes the others, including the target of the current
// link. It also removes the server when two cleanups run concurrently.
func TestCleanupWhereTheActiveOneIsElsewhere(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.deploy(2, "blog")
		s.elsewhere(3, "blog")
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(2)}))
		s.wantDisk(served(1, "blog")...)
		s.deploy(4, "blog")
		s.elsewhere(5, "blog")
		s.stop()
		for _, n := range []int{1, 4} {
			s.order(fsm.RepairOrder{Repair: fsm.RepairCleanup, Project: "blog", Deployment: id(n)})
		}
		s.disk.failing("Sites.EnsureCurrent", 2, errs.New(errs.DiskFull, "no room"))
		s.start()
		pass(time.Minute)
		s.wantDisk()
	})
}

// The target of the current link can be removed while the node's only other release is a preview.
func TestCleanupWithAPreview(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.preview(2, "blog")
		s.elsewhere(3, "blog")
		s.must(fsm.DeploymentCollect{ID: id(1), Reason: "it is old"})
		pass(time.Second)
		s.wantDisk("release blog/"+id(2), "server blog", "webroot blog")
		if len(open(s)) != 0 {
			t.Errorf("open: %+v", open(s))
		}
		s.deploy(4, "blog")
		s.wantDisk("current blog="+id(4), "release blog/"+id(2), "release blog/"+id(4), "server blog", "webroot blog")
	})
}
