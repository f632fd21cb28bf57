package reconcile

import (
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

// Like any other pass, a manually triggered one does not remove a node that is still a voter. In a group of two, that
// would lose the quorum.
func TestTriggeredPassKeepsALeavingVoter(t *testing.T) {
	onStage(t, nil, func(s *stage) {
		s.set(func() { s.voters = []string{"n1", "n2", "n3"} })
		s.do(fsm.NodeRemove{ID: "n3"})
		pass(10 * time.Second)
		for _, dry := range []bool{true, false} {
			if r := s.trigger(dry); len(r.Commands) != 0 {
				t.Errorf("dry %t: it orders %+v", dry, r.Commands)
			}
		}
		if n := s.f.State().Node("n3"); n == nil || n.State != fsm.NodeLeaving {
			t.Fatalf("n3 is %+v", n)
		}
		synctest.Wait() // the loop runs one more pass after it responds
		s.set(func() { s.voters = []string{"n1", "n2"} })
		if r := s.trigger(true); len(r.Commands) != 1 || r.Commands[0] != fsm.Body(fsm.NodeLeft{ID: "n3"}) {
			t.Errorf("it votes no more, and the pass orders %+v", r.Commands)
		}
	})
}
