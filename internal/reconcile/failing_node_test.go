package reconcile

import (
	"slices"
	"testing"

	"kontiki/fsm"
	"kontiki/inventory"
)

// repairsOn returns the kinds of the repairs that a plan orders on a node.
func repairsOn(node string, plan []fsm.Body) (kinds []fsm.RepairKind) {
	for _, b := range plan {
		if o, ok := b.(fsm.RepairOrder); ok && o.Node == node && o.Deployment != "" {
			kinds = append(kinds, o.Repair)
		}
	}
	return kinds
}

func TestDrainRetiresABrokenReplicaInsteadOfRepairingIt(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 2)
	id := f.container("app", false)
	f.settle()
	node := f.nodesOf("app")[0]
	f.must(fsm.NodeDrain{ID: node})
	want := func(kind fsm.RepairKind) {
		t.Helper()
		o := f.observe()
		o.Inventories[node] = inventory.Report{Holdings: []inventory.Holding{{Project: "app", Deployment: id,
			Release: true, Current: true, Webroot: true, Container: &inventory.Container{State: "created"}}}}
		if got := repairsOn(node, Plan(f.f.State(), o)); !slices.Equal(got, []fsm.RepairKind{kind}) {
			t.Errorf("the repairs are %v, want %s", got, kind)
		}
	}
	want(fsm.RepairPlace) // it is the only replica
	f.pass()
	f.work()
	want(fsm.RepairRetire)
}
