package reconcile

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// planAfterADamagedStandby returns the plan for an update whose first new container has made its member unusable. Scripts cannot
// describe database groups.
func planAfterADamagedStandby(t *testing.T) []fsm.Body {
	t.Helper()
	r := fsmtest.NewReplicated(t, 3)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Advance(r.Create(), fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
		return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
	})
	r.Must(t, fsm.DatabaseSuspend{Group: r.Group().Ref(), Member: r.Group().MemberOn("n2").Name, Discard: true, Reason: "does not start"})
	return Plan(r.State(), Observation{})
}

func TestUpdateStopsAtTheFirstDamagedMember(t *testing.T) {
	plan := planAfterADamagedStandby(t)
	if !slices.ContainsFunc(plan, func(b fsm.Body) bool {
		fail, ok := b.(fsm.DeploymentFail)
		return ok && fail.Failure.Node == "n2" && strings.Contains(fail.Failure.Message, "does not start")
	}) {
		t.Errorf("the plan is %+v", plan)
	}
}

func TestALeavingNodeIsPolledWhileItHasAMember(t *testing.T) {
	r := fsmtest.NewReplicated(t, 4)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	r.Must(t, fsm.NodeRemove{ID: "n3"}, fsm.NodeRemove{ID: "n4"})
	for node, want := range map[string]bool{"n2": true, "n3": true, "n4": false, "n5": false} {
		if got := polled(r.State(), r.State().Node(node)); got != want {
			t.Errorf("%s is polled: %t", node, got)
		}
	}
}
