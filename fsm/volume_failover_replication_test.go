package fsm_test

import (
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

// A node's lease does not stop the member that a deployment starts, but the live database still fails over from snapshots.
func TestNoAutomaticFailoverWhileAMemberMayBeRunning(t *testing.T) {
	c := fsmtest.NewReplicated(t, 3)
	c.Deploy(fsmtest.PostgresServices(fsm.PostgresArchived, "1", "1"))
	want := func(when string, blocked bool) {
		t.Helper()
		plan := c.State().PlanFailover(c.State().Project("shop"), "n1", "", 0)
		plan.Refused, plan.Snapshot, plan.MaxLoss, plan.Lease = nil, &fsm.VolumeSnapshot{}, 120_000, 45_000
		if err := plan.CheckAutomatic(0); (err != nil) != blocked || blocked && !strings.Contains(err.Message, "#2 was turning on replication") {
			t.Errorf("%s: %v", when, err)
		}
	}
	want("before the deployment", false)
	id := c.Create()
	c.Advance(id, fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"), func(w *fsm.Deployment, _ fsm.StepReport) bool { return w.Phase == fsm.PhaseHealthCheck })
	want("during the deployment", true)
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.DeploymentCancel{ID: id})
	want("after the node's loss", true)
	c.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeReady})
	c.Repair()
	want("after the cleanup", false)
}
