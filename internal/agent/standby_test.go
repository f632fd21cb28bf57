package agent

import (
	"testing"

	"kontiki/fsm"
)

func TestFetchImageStartsNoContainer(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level8})
		reference, ref := s.version(1, false)
		s.create(1, "shop", ofImage(reference), appSpec())
		s.want(1, fsm.StatusActive)
		s.disk.set(func() {
			clear(s.disk.images)
			clear(s.disk.containers)
			clear(s.disk.tags)
		})
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchImage, Project: "shop", Deployment: id(1)}))
		s.wantDisk("image " + ref.ID)
		if tagged := peek(s.disk, s.disk.tags, "shop/"+id(1)); tagged != ref.ID || s.get(1).Standby != "n1" {
			t.Errorf("the deployment's tag names %q, and its standby is %q", tagged, s.get(1).Standby)
		}
		s.wantDone(s.order(fsm.RepairOrder{Repair: fsm.RepairFetchImage, Project: "shop", Deployment: id(2)})) // a deleted deployment
	})
}
