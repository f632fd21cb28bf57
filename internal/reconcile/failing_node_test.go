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

// failRepairs reports more than manyAttempts failures of a node's pending repairs.
func (f *fleet) failRepairs(node, message string) {
	for range manyAttempts + 1 {
		for r := range f.f.State().PendingRepairs(node) {
			f.must(fsm.RepairReport{ID: r.ID, Node: node, Attempt: r.Attempt, Failed: true, Message: message})
		}
	}
}

func TestDrainKeepsAReplicaWhileItsReplacementFails(t *testing.T) {
	f := newFleet(t, fsm.LevelNewest, 3)
	f.container("app", false, func(s *fsm.Spec) { s.Replicas = 2 })
	f.settle()
	before := f.nodesOf("app")
	spare := slices.DeleteFunc(f.nodes(), func(n string) bool { return slices.Contains(before, n) })[0]
	f.must(fsm.NodeDrain{ID: before[0]})
	f.pass()
	f.failRepairs(spare, "docker_error: failed to start the container")
	if f.pass(); !slices.Equal(f.nodesOf("app"), before) {
		t.Fatalf("the replicas are on %v, want %v", f.nodesOf("app"), before)
	}
	if f.settle(); slices.Contains(f.nodesOf("app"), before[0]) {
		t.Error("the replica was not retired after its replacement started")
	}
}
