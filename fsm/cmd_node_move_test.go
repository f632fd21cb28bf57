package fsm

import (
	"strings"
	"testing"

	"kontiki/errs"
)

func TestANodeMoves(t *testing.T) {
	m := three(t)
	move := func(id, addr string) NodeMove {
		return NodeMove{ID: id, Incarnation: "data of " + id, ClusterAddr: addr}
	}
	m.ok(ClusterLevel{Level: Level7})
	m.ok(move("n2", "10.0.0.9:7401"))
	if n := m.state().Node("n2"); n.ClusterAddr != "10.0.0.9:7401" || n.APIAddr != "n2:7400" {
		t.Errorf("it is %+v", n)
	}
	m.ok(move("n2", "10.0.0.9:7401")) // repeated
	m.ok(move("n3", "n1:7401"))       // if machines swap addresses, one has to go first
	m.ok(move("n1", "n3:7401"))
	m.refuse(errs.NotFound, move("n9", "10.0.0.9:7401"))
	m.refuse(errs.IdentityMismatch, NodeMove{ID: "n2", Incarnation: "a copy", ClusterAddr: "10.0.0.8:7401"})
	for _, bad := range []string{"", "10.0.0.9", ":7401", "10.0.0.9:", "a\nb:1", strings.Repeat("a", 300) + ":1"} {
		m.refuse(errs.BadCommand, move("n2", bad))
	}
}
