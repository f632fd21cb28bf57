package reconcile

import (
	"fmt"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/reconcile/placement"
)

// Projects spread evenly: of 300 projects with one replica each, each of three nodes gets between 70 and 130.
func TestProjectsSpread(t *testing.T) {
	w := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3")
	count := map[string]int{}
	for i := range 300 {
		count[siteNode(w.f.State(), fmt.Sprintf("site-%d", i))]++
	}
	for _, n := range []string{"n1", "n2", "n3"} {
		if count[n] < 70 || count[n] > 130 {
			t.Errorf("300 projects are spread as %v", count)
		}
	}
}

// When a node joins, a project either moves to it or stays. Nothing moves between the other nodes.
func TestJoiningNodeMovesProjectsOnlyToItself(t *testing.T) {
	three := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3").f.State()
	four := newWorld(t, fsm.DefaultSettings(), "n1", "n2", "n3", "n4").f.State()
	moved := 0
	for i := range 300 {
		p := fmt.Sprintf("site-%d", i)
		before, after := siteNode(three, p), siteNode(four, p)
		if before != after && after != "n4" {
			t.Errorf("%s moves from %s to %s", p, before, after)
		}
		if before != after {
			moved++
		}
	}
	if moved == 0 {
		t.Error("n4 gets nothing")
	}
}

// siteNode returns the node of a new site with one replica.
func siteNode(s *fsm.State, project string) string {
	return placement.New(s, nil).Targets(&fsm.Deployment{Project: project, Spec: fsm.Spec{Replicas: 1}})[0]
}
