package ingress

import (
	"testing"

	"kontiki/fsm"
)

// An upgrade must not take down a site that is served at an address of the cluster.
func TestAProjectIsServedAtAReservedHostThatItHas(t *testing.T) {
	w := newWorld(t, "n1")
	w.deploy("shop", fsm.PhaseActive, "n1")
	w.apply(fsm.ProjectUpdate{Name: "shop", Domains: &[]string{"10.0.0.1", "node1.example.org"}})
	if _, ok := Resolve(w.fsm.State(), "node1.example.org"); !ok {
		t.Fatal("the domain does not lead to the project before a node has it")
	}
	w.apply(fsm.NodeUpdate{ID: "n1", APIAddr: "node1.example.org:7400"})
	for _, host := range []string{"10.0.0.1", "10.0.0.1:7480", "node1.example.org", "Node1.example.org.:443"} {
		if route, ok := Resolve(w.fsm.State(), host); !ok || route.Project != "shop" {
			t.Errorf("%s leads to %+v", host, route)
		}
	}
}
