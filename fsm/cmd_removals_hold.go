package fsm

import "kontiki/errs"

// HeldRemovals counts the removals on a node that the leader holds back until an operator confirms them.
type HeldRemovals struct {
	Held    int  `json:"held"`              // objects on the node that the state has no record of; 0 if no removals are held
	Of      int  `json:"of"`                // total objects on the node: blobs, instances and orphans
	Since   Time `json:"since,omitzero"`    // when the leader began holding back the removals
	Allowed int  `json:"allowed,omitempty"` // removals that are confirmed but not ordered yet
}

// RemovalsHold is the leader's report of the removals that it holds back for a node. A Count of 0 clears the hold.
type RemovalsHold struct {
	Node  string `cbor:"node"`
	Count int    `cbor:"count"`
	Of    int    `cbor:"of"`
}

// Kind implements Body.
func (RemovalsHold) Kind() Kind { return "removals.hold" }

func init() { register(true, applyRemovalsHold, func(b RemovalsHold) string { return b.Node }) }

func applyRemovalsHold(t *tx, _ Command, b RemovalsHold) (any, error) {
	n := t.state().Node(b.Node)
	if n == nil {
		return nil, notFound("node", b.Node)
	}
	if b.Count < 0 || b.Of < b.Count {
		return nil, errs.New(errs.BadCommand, "invalid number of removals awaiting confirmation: %d of %d", b.Count, b.Of)
	}
	c := *n
	c.Removals.Held, c.Removals.Of = b.Count, b.Of
	switch {
	case b.Count == 0:
		c.Removals = HeldRemovals{}
	case n.Removals.Held == 0:
		c.Removals.Since = t.now
	}
	put(t, tableNodes, &c, &c.Indexes)
	return nil, nil
}
