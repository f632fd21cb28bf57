package fsm

import (
	"slices"
	"strings"

	"kontiki/errs"
)

const maxMachine = 1 << 10

// NodeMachine sets Node.Machine.
type NodeMachine struct {
	ID      string `cbor:"id"`
	Machine string `cbor:"machine"`
}

// Kind implements Body.
func (NodeMachine) Kind() Kind { return "node.machine" }

func init() {
	registerAt(Level9, false, applyNodeMachine, func(b NodeMachine) string { return b.ID })
}

func applyNodeMachine(t *tx, _ Command, b NodeMachine) (any, error) {
	n := t.state().Node(b.ID)
	if n == nil {
		return nil, notFound("node", b.ID)
	}
	if b.Machine == "" || len(b.Machine) > maxMachine || !Printable(b.Machine) {
		return nil, errs.New(errs.BadCommand, "the hardware addresses of node %q are not valid", b.ID)
	}
	t.setMachine(*n, b.Machine)
	return nil, nil
}

func (t *tx) setMachine(n Node, machine string) {
	n.Machine = machine
	put(t, tableNodes, &n, &n.Indexes)
}

// OnOtherMachine reports whether a node that runs on a machine with the given hardware addresses was recorded on another one. It has then
// been moved or copied. If either machine has no addresses, that is unknown.
func (s *State) OnOtherMachine(node, machine string) bool {
	n := s.Node(node)
	return n != nil && n.Machine != "" && machine != "" &&
		!slices.ContainsFunc(strings.Fields(machine), func(address string) bool { return slices.Contains(strings.Fields(n.Machine), address) })
}
