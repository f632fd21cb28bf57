package reconcile

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
	"kontiki/inventory"
)

// scanned sets the scan result of every container on a node.
func (f *fleet) scanned(node string, h inventory.Holding) {
	var r inventory.Report
	for d := range f.f.State().DeploymentsIn(fsm.StatusActive) {
		h.Deployment = d.ID
		r.Holdings = append(r.Holdings, h)
	}
	var now time.Time
	f.hosts[node] = placement.Host{}.Next(r, now, now).Next(inventory.Report{Projects: []string{"another"}}, now, now)
}

func TestRebalancingWaitsForTheFirstScans(t *testing.T) {
	for result, want := range map[inventory.ScanState][]int{"": {2, 2}, inventory.ScanFailed: {0, 4}} {
		f := newFleet(t, fsm.LevelNewest, 2)
		f.must(fsm.NodeDrain{ID: "n2"})
		for i := range 4 {
			f.container(fmt.Sprint("app", i), false)
		}
		f.settle()
		f.scanned("n1", inventory.Holding{Unscanned: inventory.ScanPending})
		f.scanned("n2", inventory.Holding{Unscanned: inventory.ScanPending})
		f.must(fsm.NodeDrain{ID: "n2", Undrain: true})
		f.settle()
		f.wantContainers(0, 4)
		f.scanned("n1", inventory.Holding{Unscanned: result})
		f.settle()
		if f.wantContainers(want...); f.f.State().Node("n2").RebalanceIndex != 0 {
			t.Errorf("%q: rebalancing does not end", result)
		}
	}
}

func TestTheSurplusReplicaWithoutTheOriginalDataIsRetired(t *testing.T) {
	data, pending, failed := inventory.Holding{DatabaseFiles: "/a.db"}, inventory.Holding{Unscanned: inventory.ScanPending}, inventory.Holding{Unscanned: inventory.ScanFailed}
	for _, tt := range []struct {
		original, replacement inventory.Holding
		want                  string
	}{
		{want: "n2"},
		{replacement: data, want: "n2"},
		{original: data, want: "n1"},
		{original: pending, want: "n1"},
		{original: failed, replacement: data, want: "n1"},
		{original: data, replacement: data, want: "n1"},
	} {
		f := newFleet(t, fsm.LevelNewest, 2)
		f.must(fsm.NodeDrain{ID: "n2"})
		id := f.container("app", false)
		for i := range 3 { // the higher load counts against the original
			f.container(fmt.Sprint("other", i), false, withVolume)
		}
		f.settle()
		f.must(fsm.NodeDrain{ID: "n2", Undrain: true})
		f.must(fsm.RepairOrder{Repair: fsm.RepairPlace, Node: "n2", Project: "app", Deployment: id, Reason: fsm.ReasonFailover})
		f.scanned("n1", tt.original)
		f.scanned("n2", tt.replacement)
		if f.settle(); !slices.Equal(f.nodesOf("app"), []string{tt.want}) {
			t.Errorf("%+v: the replicas are on %v", tt, f.nodesOf("app"))
		}
	}
}
