package fsm

import "kontiki/errs"

// NodeJoin admits a node and consumes its join token. The same node may retry with the same token, even from a new empty
// data directory, because the first response may have been lost. Retries are rejected once the node has contacted the
// leader. From then on, the node may hold log entries or have cast votes that the cluster relies on, so it can rejoin under
// the same ID only with the same data.
type NodeJoin struct {
	TokenID string `cbor:"token_id"`
	Node    Node   `cbor:"node"`
}

// Kind implements Body.
func (NodeJoin) Kind() Kind { return "node.join" }

// NodeUpdate is a node's description of itself, sent at each start.
type NodeUpdate struct {
	ID          string `cbor:"id"`
	APIAddr     string `cbor:"api_addr"`
	IngressAddr string `cbor:"ingress_addr"`
	Engine      string `cbor:"engine"`
	Version     string `cbor:"version"`
	Incarnation string `cbor:"incarnation"`
	Platform    string `cbor:"platform,omitempty" level:"4"` // the platform of the node's Docker engine; see Node
}

// Kind implements Body.
func (NodeUpdate) Kind() Kind { return "node.update" }

// NodeStatus updates a node's state based on its contact with the leader, or reports that its drain is complete.
type NodeStatus struct {
	ID     string    `cbor:"id"`
	State  NodeState `cbor:"state"`
	Reason string    `cbor:"reason"`
}

// Kind implements Body.
func (NodeStatus) Kind() Kind { return "node.status" }

func init() {
	register(true, applyNodeJoin, func(b NodeJoin) string { return b.Node.ID })
	register(false, applyNodeUpdate, func(b NodeUpdate) string { return b.ID })
	register(true, applyNodeStatus, func(b NodeStatus) string { return b.ID })
}

func applyNodeJoin(t *tx, _ Command, b NodeJoin) (any, error) {
	s := t.state()
	if err := CheckName("node", b.Node.ID); err != nil {
		return nil, err
	}
	if s.Removed(b.Node.ID) {
		return nil, errs.New(errs.RemovedPeer, "node %q was removed from this cluster", b.Node.ID).WithHint("join with a new node ID and an empty data directory")
	}
	tok := s.JoinToken(b.TokenID)
	if tok == nil || tok.ExpiresAt < t.now {
		return nil, errs.New(errs.JoinToken, "the join token is unknown or expired").WithHint("create a new join token with: kontiki token join")
	}
	if tok.UsedBy == "" && !s.administers(tok.Issuer, []Grant{{Role: Admin}}) {
		return nil, errs.New(errs.JoinToken, "the user or token that created the join token is no longer an admin").WithHint("create a new join token with: kontiki token join")
	}
	known := s.Node(b.Node.ID)
	again := known != nil && tok.UsedBy == b.Node.ID
	switch {
	case again && known.State == NodeLeaving:
		return nil, errs.New(errs.RemovedPeer, "node %q is being removed from this cluster", b.Node.ID).WithHint("join with a new node ID and an empty data directory")
	case again && known.Incarnation == b.Node.Incarnation:
		return nil, nil
	case tok.UsedBy != "" && (!again || tok.Settled):
		return nil, errs.New(errs.JoinToken, "the join token was already used by node %q", tok.UsedBy).WithHint("create a new join token with: kontiki token join")
	case known != nil && !again:
		return nil, errs.New(errs.IdentityMismatch, "node %q is already a member", b.Node.ID).
			WithHint("choose another ID. If the node lost its data, first run kontiki peers remove %s, then join with a new ID", b.Node.ID)
	}
	for n := range s.Nodes() {
		if n.ClusterAddr == b.Node.ClusterAddr && n.ID != b.Node.ID {
			return nil, errs.New(errs.Conflict, "the cluster address %s is already used by node %q", n.ClusterAddr, n.ID).WithField("cluster_addr").
				WithHint("set --advertise to this machine's address, or choose other ports with --cluster-addr, --api-addr and --ingress-addr")
		}
	}
	n := b.Node
	n.State, n.Reason = NodeAway, t.sprintf("the node has joined but has not started yet")
	n.StateAt, n.JoinedAt, n.Indexes = t.now, t.now, Indexes{}
	if again {
		n.Indexes = known.Indexes
	}
	put(t, tableNodes, &n, &n.Indexes)
	used := *tok
	used.UsedBy = n.ID
	put(t, tableJoinTokens, &used, &used.Indexes)
	return nil, nil
}

func applyNodeUpdate(t *tx, _ Command, b NodeUpdate) (any, error) {
	n := t.state().Node(b.ID)
	if n == nil {
		return nil, notFound("node", b.ID)
	}
	if len(b.Platform) > 64 || !Printable(b.Platform) {
		return nil, errs.New(errs.BadCommand, "invalid node platform %q", clip(b.Platform))
	}
	if n.Incarnation != "" && n.Incarnation != b.Incarnation {
		return nil, errs.New(errs.IdentityMismatch, "node %q is registered with a different data directory", b.ID).
			WithHint("two machines are using the same node ID, possibly from a copied data directory; stop one of them")
	}
	c := *n
	c.APIAddr, c.IngressAddr, c.Engine, c.Version, c.Incarnation = b.APIAddr, b.IngressAddr, b.Engine, b.Version, b.Incarnation
	if b.Platform != "" { // Platform is empty until the node's engine has reported it
		c.Platform = b.Platform
	}
	put(t, tableNodes, &c, &c.Indexes)
	t.settle(n.ID)
	return nil, nil
}

// settle permanently invalidates the join token that a node used, once the node has made contact.
func (t *tx) settle(node string) {
	for _, tok := range collect(all[JoinToken](t.state(), tableJoinTokens)) {
		if tok.UsedBy == node && !tok.Settled {
			c := *tok
			c.Settled = true
			put(t, tableJoinTokens, &c, &c.Indexes)
		}
	}
}

func applyNodeStatus(t *tx, _ Command, b NodeStatus) (any, error) {
	n := t.state().Node(b.ID)
	if n == nil {
		return nil, notFound("node", b.ID)
	}
	if b.State == NodeDrained {
		return nil, t.drained(n)
	}
	if b.State != NodeReady && b.State != NodeAway && b.State != NodeLost {
		return nil, errs.New(errs.BadCommand, "invalid node state %q", clip(string(b.State)))
	}
	if n.State == NodeLeaving {
		return nil, errs.New(errs.StaleReport, "cannot change the status of node %q: it is being removed from the cluster", b.ID)
	}
	c := *n
	if c.State, c.Reason, c.StateAt = b.State, b.Reason, t.now; n.State == NodeLost && b.State == NodeReady {
		t.requestRebalance(&c)
	}
	if n.State == NodeLost && b.State != NodeLost {
		t.extendTrash(n.ID)
	}
	put(t, tableNodes, &c, &c.Indexes)
	if b.State == NodeReady {
		t.settle(n.ID)
		t.noteReturn(n.ID)
	} else {
		t.failMovesOn(n.ID, "is unreachable")
	}
	t.failStalledRestores()
	return nil, nil
}

// drained completes a drain. It does not change the node's State.
func (t *tx) drained(n *Node) error {
	if n.Drain != NodeDraining {
		return errs.New(errs.StaleReport, "node %q is not draining", n.ID)
	}
	c := *n
	c.Drain = NodeDrained
	put(t, tableNodes, &c, &c.Indexes)
	return nil
}
