package fsm

import (
	"testing"

	"kontiki/errs"
)

// steady returns a three-node cluster whose nodes are all ready.
func steady(t *testing.T) *machine {
	m := three(t)
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(NodeStatus{ID: "n3", State: NodeReady})
	return m
}

func (m *machine) wantDrain(id string, drain, shown NodeState) {
	m.t.Helper()
	if n := m.state().Node(id); n.Drain != drain || n.Shown() != shown {
		m.t.Fatalf("%s is %s, drain %q, shown %s; want %q, %s", id, n.State, n.Drain, n.Shown(), drain, shown)
	}
}

func TestDrainAndUndrain(t *testing.T) {
	m := steady(t)
	m.ok(NodeDrain{ID: "n2"})
	m.wantDrain("n2", NodeDraining, NodeDraining)
	since := m.lastTime()
	before := m.objects()
	m.ok(NodeDrain{ID: "n2"}) // again
	if m.objects() != before {
		t.Error("a second drain changes something")
	}
	m.ok(NodeStatus{ID: "n2", State: NodeDrained})
	m.wantDrain("n2", NodeDrained, NodeDrained)
	if at := m.state().Node("n2").DrainAt; at != since || since == 0 {
		t.Errorf("the drain began at %d, not at %d", at, since)
	}
	m.refuse(errs.StaleReport, NodeStatus{ID: "n2", State: NodeDrained})
	m.ok(NodeDrain{ID: "n2"})
	m.wantDrain("n2", NodeDrained, NodeDrained)
	m.ok(NodeDrain{ID: "n2", Undrain: true})
	m.wantDrain("n2", "", NodeReady)
	if at := m.state().Node("n2").DrainAt; at != 0 {
		t.Errorf("a drain that is over began at %d", at)
	}
	m.ok(NodeDrain{ID: "n2", Undrain: true})
	m.refuse(errs.StaleReport, NodeStatus{ID: "n2", State: NodeDrained})
	m.refuse(errs.BadCommand, NodeStatus{ID: "n2", State: NodeDraining})
	if a := m.f.Audit(1); len(a) != 1 || a[0].Action != "node.status" || m.f.Audit(3)[2].Action != "node.drain" {
		t.Errorf("audited is %+v", m.f.Audit(3))
	}
}

// A drain lasts until it is cancelled, even if the node becomes unreachable.
func TestDrainOutlastsAbsence(t *testing.T) {
	for _, drained := range []bool{false, true} {
		m := steady(t)
		m.ok(NodeDrain{ID: "n2"})
		want := NodeDraining
		if drained {
			want = NodeDrained
			m.ok(NodeStatus{ID: "n2", State: NodeDrained})
		}
		m.ok(NodeStatus{ID: "n2", State: NodeAway})
		m.wantDrain("n2", want, NodeAway)
		m.ok(NodeStatus{ID: "n2", State: NodeLost})
		m.wantDrain("n2", want, NodeLost)
		m.ok(NodeStatus{ID: "n2", State: NodeReady})
		m.wantDrain("n2", want, want)
		m.ok(NodeUpdate{ID: "n2", Incarnation: "data of n2"})
		m.wantDrain("n2", want, want)
	}
}

func TestDrainRefusals(t *testing.T) {
	m := three(t)
	m.refuse(errs.NotFound, NodeDrain{ID: "n9"})
	if err := m.refuse(errs.Conflict, NodeDrain{ID: "n1"}); err.Hint == "" { // the others are away
		t.Error("nothing is said of what to do")
	}
	m.ok(NodeDrain{ID: "n3"}) // it is away, and n1 is ready
	m.ok(NodeStatus{ID: "n3", State: NodeReady})
	m.refuse(errs.Conflict, NodeDrain{ID: "n1"})
	m.ok(NodeStatus{ID: "n2", State: NodeReady})
	m.ok(NodeDrain{ID: "n1"})
	m.refuse(errs.Conflict, NodeDrain{ID: "n2"})
	m.ok(NodeDrain{ID: "n1", Undrain: true})
	m.ok(NodeRemove{ID: "n2"})
	m.refuse(errs.Conflict, NodeDrain{ID: "n2"})
	m.refuse(errs.Conflict, NodeDrain{ID: "n2", Undrain: true})
}

// A node that is drained is not chosen for an image.
func TestDrainedNodesGetNoImages(t *testing.T) {
	m := steady(t)
	m.engines("n2", "n3")
	m.ok(NodeDrain{ID: "n2"})
	id := m.begin(ofImage(1, "blog"), "n1")
	m.until(id, PhaseCopyingFiles)
	if d := m.deployment(id); len(d.Targets) != 1 || d.Targets[0] != "n3" {
		t.Errorf("targets are %v", d.Targets)
	}
}

// The count of how often a deployment was stuck is updated by the decision that follows.
func TestStuckIsCounted(t *testing.T) {
	m := three(t)
	id := m.start(1, "blog")
	retry := DeploymentRetry{ID: id, Phase: PhasePullingSource, Node: "n1", Attempt: 1, Reason: "again"}
	m.ok(retry)
	if got := m.deployment(id).Stuck; got != 0 {
		t.Errorf("a failure counts as stuck: %d", got)
	}
	retry.Attempt, retry.Code = 2, errs.Stuck
	m.ok(retry)
	m.refuse(errs.StaleReport, retry)
	if got := m.deployment(id).Stuck; got != 1 {
		t.Errorf("stuck is %d", got)
	}
	m.ok(DeploymentFail{ID: id, Phase: PhasePullingSource, Failure: Failure{Code: errs.Stuck, Message: "stuck"}})
	if got := m.deployment(id).Stuck; got != 2 {
		t.Errorf("stuck is %d", got)
	}
	other := m.start(2, "blog")
	m.ok(DeploymentFail{ID: other, Phase: PhasePullingSource, Failure: Failure{Code: errs.Deadline, Message: "late"}})
	if got := m.deployment(other).Stuck; got != 0 {
		t.Errorf("a deadline counts as stuck: %d", got)
	}
}
