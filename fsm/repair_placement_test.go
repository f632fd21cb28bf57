package fsm_test

import (
	"slices"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
)

func placeOrder(w *fsm.Deployment, node string) fsm.RepairOrder {
	return fsm.RepairOrder{Repair: fsm.RepairPlace, Node: node, Project: w.Project, Deployment: w.ID, Reason: "planned earlier"}
}

// The leader may plan to start a member just before the member is replaced.
func TestAReplacedMemberIsNotPlaced(t *testing.T) {
	r := fsmtest.NewReplicated(t, 4)
	r.Deploy(fsmtest.PostgresServices(fsm.PostgresReplicated, "1", "1"))
	r.Protect("n2", "n3")
	g := r.Group()
	r.Must(t, fsm.DatabaseSuspend{Group: g.Ref(), Member: g.MemberOn("n3").Name, Discard: true, Reason: "the volume is lost"})
	r.Must(t, fsm.DatabaseJoin{Group: r.Group().Ref(), Replaces: g.MemberOn("n3").Name, Node: "n4"})
	if err := r.Try(placeOrder(r.Workload("db"), "n3")); errs.CodeOf(err) != errs.StaleReport {
		t.Errorf("placing the database on the old member's node: %v", err)
	}
	r.Must(t, placeOrder(r.Workload("db"), "n2"))
}

// After accept-empty, the live workload and the next deployment must create the volume on the same node.
func TestAnEmptyVolumeIsCreatedOnOneNode(t *testing.T) {
	lost := func(t *testing.T) *fsmtest.Replicated {
		r := fsmtest.NewReplicated(t, 3)
		r.Deploy(fsmtest.PostgresServices("", "1", "1"))
		r.Must(t, fsm.NodeStatus{ID: "n1", State: fsm.NodeLost}, fsm.NodeRemove{ID: "n1"}, fsm.VolumeAcceptEmpty{Project: "shop"})
		return r
	}
	starting := func(r *fsmtest.Replicated) (next *fsm.Deployment) {
		r.Advance(r.Create(), fsmtest.PostgresServices("", "1", "2"), func(w *fsm.Deployment, _ fsm.StepReport) bool {
			next = w
			return w.Service == "db" && w.Phase == fsm.PhaseCopyingFiles
		})
		return next
	}
	t.Run("the live workload is first", func(t *testing.T) {
		r := lost(t)
		r.Must(t, placeOrder(r.Workload("db"), "n3"))
		if next := starting(r); !slices.Equal(next.Targets, []string{"n3"}) {
			t.Errorf("the next deployment starts on %v", next.Targets)
		}
	})
	t.Run("the next deployment is first", func(t *testing.T) {
		r := lost(t)
		if next := starting(r); !slices.Equal(next.Targets, []string{"n2"}) {
			t.Fatalf("the next deployment starts on %v", next.Targets)
		}
		if err := r.Try(placeOrder(r.Workload("db"), "n3")); errs.CodeOf(err) != errs.StaleReport {
			t.Errorf("placing the live workload on another node: %v", err)
		}
		r.Must(t, placeOrder(r.Workload("db"), "n2"))
	})
}
