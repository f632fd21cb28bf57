package agent

import (
	"testing"

	"kontiki/fsm"
	"kontiki/inventory"
)

// exit makes the container of deployment n exit, as a reboot does.
func (s *stage) exit(n int) {
	s.disk.set(func() {
		c := s.disk.containers["shop/"+id(n)]
		c.Running, c.State = false, "exited"
	})
}

func TestOnlyTheRecoveryOfADisplacedContainerIsReported(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.run(1, withVolume)
		s.disk.on(hanging("Containers.StopContainer"))
		s.run(2, withVolume)
		s.wantInventory()
		s.must(fsm.HealthNote{Deployment: id(1), Status: fsm.HealthUnknown, Instances: []fsm.InstanceNote{{Node: "n1", Status: fsm.HealthUnknown}}})
		s.wantInventory(whole(1, "shop"))
		s.exit(1)
		if r := s.look(inventory.Query{}); len(r.Holdings) != 0 || len(r.Interrupted) != 1 {
			t.Errorf("the report is %+v", r)
		}
	})
}
