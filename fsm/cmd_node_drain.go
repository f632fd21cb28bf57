package fsm

import (
	"kontiki/errs"
	"kontiki/internal/base/feature"
)

// NodeDrain drains a node: its replicas are placed elsewhere first and then stopped. Undrain resumes scheduling on it.
// The command is idempotent.
type NodeDrain struct {
	ID      string `cbor:"id"`
	Undrain bool   `cbor:"undrain,omitempty"`
}

// Kind implements Body.
func (NodeDrain) Kind() Kind { return "node.drain" }

// NodeRebalanced records that the leader has no more replicas to move to a node that has returned.
type NodeRebalanced struct {
	ID    string `cbor:"id"`
	Index uint64 `cbor:"index"` // the node's RebalanceIndex
}

// Kind implements Body.
func (NodeRebalanced) Kind() Kind { return "node.rebalanced" }

func init() {
	register(true, applyNodeDrain, func(b NodeDrain) string { return b.ID })
	registerAt(Level9, false, applyNodeRebalanced, func(b NodeRebalanced) string { return b.ID })
}

func applyNodeDrain(t *tx, _ Command, b NodeDrain) (any, error) {
	s := t.state()
	n := s.Node(b.ID)
	switch {
	case n == nil:
		return nil, notFound("node", b.ID)
	case n.State == NodeLeaving:
		return nil, errs.New(errs.Conflict, "node %q is being removed from this cluster", b.ID).WithHint("no action is needed: the node's replicas are already being moved")
	case b.Undrain == (n.Drain == ""):
		return nil, nil
	}
	c := *n
	if c.Drain, c.DrainAt = "", 0; !b.Undrain {
		if !s.hasOtherSchedulable(n.ID) {
			return nil, errs.New(errs.Conflict, "cannot drain node %q: no other node is ready to run its replicas", b.ID).
				WithHint("start or undrain another node first")
		}
		c.Drain, c.DrainAt, c.RebalanceIndex = NodeDraining, t.now, 0
	} else {
		t.requestRebalance(&c)
	}
	put(t, tableNodes, &c, &c.Indexes)
	if !b.Undrain && t.has(feature.DrainedNodes) {
		t.failMovesTo(n.ID)
	}
	return nil, nil
}

// failMovesTo fails the moves to a node that is being drained, unless they could not return to their source.
func (t *tx) failMovesTo(node string) {
	for _, p := range collect(t.state().Projects("")) {
		if r := p.Restore; r.Moving() && r.Node == node && t.state().isReady(r.From) {
			t.failMove(p.Name, "node "+node+" is being drained")
		}
	}
}

// resumeDrain marks a drained node as draining again. It is called when a service has started there to be with its volumes.
func (t *tx) resumeDrain(node string) {
	if n := t.state().Node(node); n != nil && n.Drain == NodeDrained && t.has(feature.DrainedNodes) {
		c := *n
		c.Drain, c.DrainAt = NodeDraining, t.now
		put(t, tableNodes, &c, &c.Indexes)
	}
}

// requestRebalance asks the leader to move replicas back to n, which is a copy.
func (t *tx) requestRebalance(n *Node) {
	if t.has(feature.LeaderPlacement) && n.Drain == "" {
		n.RebalanceIndex = t.index
	}
}

func applyNodeRebalanced(t *tx, _ Command, b NodeRebalanced) (any, error) {
	n := t.state().Node(b.ID)
	if n == nil || n.RebalanceIndex != b.Index {
		return nil, errs.New(errs.StaleReport, "the status of node %q has changed", clip(b.ID))
	}
	c := *n
	c.RebalanceIndex = 0
	put(t, tableNodes, &c, &c.Indexes)
	return nil, nil
}

// hasOtherSchedulable reports whether any node other than the given one is schedulable.
func (s *State) hasOtherSchedulable(but string) bool {
	for n := range s.Nodes() {
		if n.ID != but && n.TakesWork() {
			return true
		}
	}
	return false
}
