package fsm

import "kontiki/errs"

// NodeRemove permanently removes a node, in two steps. The node first gets no new work but keeps serving. Once the
// leader has moved the replicas that only this node has, it commits NodeLeft. A node that is away or lost is removed
// immediately. The command is idempotent.
type NodeRemove struct {
	ID string `cbor:"id"`
}

// Kind implements Body.
func (NodeRemove) Kind() Kind { return "node.remove" }

// NodeLeft completes a removal, once the leader has found that the leaving node is no longer needed.
type NodeLeft struct {
	ID string `cbor:"id"`
}

// Kind implements Body.
func (NodeLeft) Kind() Kind { return "node.left" }

func init() {
	register(true, applyNodeRemove, func(b NodeRemove) string { return b.ID })
	register(true, applyNodeLeft, func(b NodeLeft) string { return b.ID })
}

func applyNodeRemove(t *tx, _ Command, b NodeRemove) (any, error) {
	s := t.state()
	n := s.Node(b.ID)
	if n == nil {
		return nil, notFound("node", b.ID)
	}
	if n.State == NodeLeaving {
		return nil, nil
	}
	if err := s.CheckLast(b.ID); err != nil {
		return nil, err
	}
	if err := s.CheckKept(b.ID); err != nil {
		return nil, err
	}
	t.failMovesOn(n.ID, "is being removed")
	for _, p := range collect(s.Projects("")) {
		t.orphanVolumes(p, n.ID)
	}
	for _, r := range collect(s.PendingRepairs(n.ID)) {
		if r.Kind == RepairCleanup {
			t.recordUnreported(s.Deployment(r.Deployment), n.ID)
		}
	}
	if n.State.Unreachable() {
		t.left(n)
		return nil, nil
	}
	c := *n
	c.State, c.Reason, c.StateAt = NodeLeaving, "it is being removed", t.now
	put(t, tableNodes, &c, &c.Indexes)
	return nil, nil
}

// CheckLast returns an error if removing the node would leave the cluster empty, or without a replicated database's data, or
// give a service's data two writers. Nodes that are already being removed are not counted.
func (s *State) CheckLast(id string) error {
	staying := 0
	for other := range s.Nodes() {
		if other.State != NodeLeaving {
			staying++
		}
	}
	if staying == 1 {
		return errs.New(errs.QuorumLoss, "cannot remove %q: it is the last node", id)
	}
	if err := s.checkUnmanagedData(id); err != nil {
		return err
	}
	return s.checkLastMember(id)
}

func applyNodeLeft(t *tx, _ Command, b NodeLeft) (any, error) {
	n := t.state().Node(b.ID)
	if n == nil {
		return nil, notFound("node", b.ID)
	}
	if n.State != NodeLeaving {
		return nil, errs.New(errs.Conflict, "node %q is not being removed: it is %s", b.ID, n.State)
	}
	t.left(n)
	return nil, nil
}

// left removes the node from the state and keeps only its ID.
func (t *tx) left(n *Node) {
	drop(t, tableNodes, n.ID, n)
	gone := &RemovedNode{ID: n.ID, At: t.now}
	put(t, tableRemoved, gone, &gone.Indexes)
	for _, r := range collect(t.state().PendingRepairs(n.ID)) {
		c := *r
		c.State, c.FinishedAt, c.Message = StepAbandoned, t.now, "the node was removed"
		put(t, tableRepairs, &c, &c.Indexes)
	}
	t.forgetNode(n.ID)
	t.orphanGroups()
}

// forgetNode removes the node from all records of the data and replicas that it holds.
func (t *tx) forgetNode(id string) {
	s := t.state()
	for _, b := range collect(s.Blobs()) {
		t.lost(b.Digest, id)
	}
	t.loseVolumes(id)
	t.forgetSnapshotNode(id)
	t.forgetFailoverNode(id)
	t.forgetTrashNode(id)
	for _, p := range collect(s.Projects("")) {
		t.dropStaleVolumes(p, func(v StaleVolume) bool { return v.Node == id })
	}
	t.leaveNetwork(id)
	for _, d := range collect(s.Deployments("")) {
		if !d.Serves(id) {
			continue
		}
		c := d.clone()
		c.Instances = withoutInstance(c.Instances, id)
		put(t, tableDeployments, c, &c.Indexes)
	}
}
