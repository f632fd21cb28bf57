package network

import (
	"strings"
	"testing"

	"kontiki/fsm"
)

// linkedPair returns a cluster with the project web on n1, which is linked to the project db on n2.
func linkedPair(t *testing.T) cluster {
	c := joinedCluster(t)
	c.deployPlain("web", "n1", fsm.Network{Links: []string{"db"}})
	c.deployPlain("db", "n2", fsm.Network{Links: []string{"web"}})
	return c
}

func TestOnlyReplicasOnUnreachableNodesAreWithdrawn(t *testing.T) {
	c := linkedPair(t)
	want := func(when string, n int) {
		t.Helper()
		if got := PlanFor(c.State(), "n1").Withdrawn; len(got) != n {
			t.Errorf("%s, the withdrawn replicas are %+v", when, got)
		}
	}
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway})
	want("while the only replica is unreachable", 0)
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady})
	c.deployPlain("db", "n1", fsm.Network{Links: []string{"web"}})
	want("while the old replica drains", 0)
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway})
	want("once the old replica is unreachable", 1)
}

func TestUnreachableService(t *testing.T) {
	c := linkedPair(t)
	c.deployPlain("other", "n1", fsm.Network{})
	describe := func(project string, nodes ...string) string {
		return UnreachableService(c.State(), c.State().ActiveOf(c.State().Project(project)), nodes)
	}
	if got := describe("web", "n2"); !strings.Contains(got, "cannot reach db on node n2") {
		t.Errorf("with a blocked tunnel: %q", got)
	}
	unaffected := describe("web") + describe("other", "n2")
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeAway})
	if got := unaffected + describe("web", "n2"); got != "" {
		t.Errorf("without a blocked tunnel: %q", got)
	}
}
