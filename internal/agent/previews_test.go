package agent

import (
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// preview deploys a preview of an uploaded site on this node.
func (s *stage) preview(n int, project string) {
	s.t.Helper()
	digest := digestOf([]byte(id(n)))
	s.disk.set(func() { s.disk.remote[digest] = true })
	s.must(fsm.DeploymentCreate{ID: id(n), Project: project, Preview: true, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digest, Size: 10, Format: "tar"}})
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
	s.want(n, fsm.StatusPreview)
}

func overlapping(s *fsm.Spec) { s.Container.Overlap = true }

// An exclusive deployment stops only the previews that share its volumes. They restart if it fails, and are removed if
// it succeeds.
func TestPreviewsWithAnExclusiveDeployment(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1)
		preview := func(n int, adjust ...func(*fsm.Spec)) {
			reference, _ := s.version(n, false)
			s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Preview: true, Spec: appSpec(adjust...), Source: ofImage(reference)})
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
			s.want(n, fsm.StatusPreview)
		}
		preview(2, withVolume, overlapping)
		preview(3, withCache, overlapping)
		s.wantRunning(1, 2, 3)
		s.disk.on(refusing("Containers.CheckContainer", func() bool { return true }))
		s.run(4, withVolume)
		s.wantRunning(1, 3, 4)
		s.must(fsm.DeploymentCancel{ID: id(4)})
		pass(time.Second)
		s.wantRunning(1, 2, 3)
		s.disk.on(nil)
		s.run(5, withVolume)
		s.want(5, fsm.StatusActive)
		pass(time.Second)
		s.wantRunning(3, 5)
		if !s.get(2).Collected || s.get(3).Collected || len(s.get(2).Instances) != 0 {
			t.Errorf("the previews are %+v and %+v", s.get(2), s.get(3))
		}
	})
}

// A preview appears in the inventory like a live deployment, except for the links, which it does not own. An order
// restores its missing parts.
func TestPreviewsAreInTheInventory(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.deploy(1, "blog")
		s.queue(2, "blog")
		s.must(fsm.DeploymentCancel{ID: id(2)})
		s.preview(3, "blog")
		s.run(4)
		reference, _ := s.version(5, false)
		s.must(fsm.DeploymentCreate{ID: id(5), Project: "shop", Preview: true, Spec: appSpec(), Source: ofImage(reference)})
		s.must(fsm.DeploymentStart{ID: id(5), Builder: "n1", Targets: []string{"n1"}})
		s.wantInventory(whole(1, "blog"), whole(3, "blog"), whole(4, "shop"), whole(5, "shop"))
		if !s.agent.Settled("shop", id(5)) || s.agent.Settled("blog", id(5)) {
			t.Error("nobody is told of what happens to a preview")
		}
		s.disk.set(func() {
			delete(s.disk.releases, "blog/"+id(3))
			delete(s.disk.servers, "blog")
			delete(s.disk.containers, "shop/"+id(5))
		})
		noRelease := whole(3, "blog") // the missing server is reported with the live release
		noRelease.Release = false
		s.wantInventory(lost(1, "blog"), noRelease, whole(4, "shop"), lost(5, "shop"))
		if r := s.look(inventory.Query{Projects: []string{"shop"}}); len(r.Holdings) != 2 || r.Holdings[1].Container.State != stateMissing {
			t.Errorf("of the shop is told %+v", r)
		}
		for project, n := range map[string]int{"blog": 3, "shop": 5} {
			s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairPlace, Project: project, Deployment: id(n)}))
		}
		s.wantInventory(whole(1, "blog"), whole(3, "blog"), whole(4, "shop"), whole(5, "shop"))
		s.stop()
		s.disk.on(hanging("Containers.EnsureContainer"))
		s.start()
		pass(time.Second)
		s.wantInventory(whole(1, "blog"), whole(3, "blog")) // the agent is still restoring the others
		s.stop()
		s.disk.on(nil)
		s.start()
		pass(time.Second)
		s.must(fsm.DeploymentCollect{ID: id(5), Reason: "it is old"})
		pass(time.Second)
		s.wantInventory(whole(1, "blog"), whole(3, "blog"), whole(4, "shop"))
	})
}
