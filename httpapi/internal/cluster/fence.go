package cluster

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// Fencer reads and changes a node's fencing state after a recovery.
type Fencer interface {
	// Fence returns the fence on this node, or nil.
	Fence() *api.Fence
	// Former returns the nodes that a recovery removed. Only the leader knows their state.
	Former() []api.FormerNode
	// Lift lifts the fence and returns the members that have not received the change yet. It fails with
	// errs.Conflict if this node was never fenced.
	Lift(ctx context.Context) (pending []string, err error)
	// Forget stops monitoring a node that a recovery removed, and returns the members that have not received the change
	// yet. It fails with errs.NotFound if there is no such node.
	Forget(ctx context.Context, node string) (pending []string, err error)
}

func (s *Handlers) GetFence(c *rest.Call) error {
	if s.Fencer == nil {
		return rest.NotConfigured("fencing")
	}
	return s.replyFencing(c, nil)
}

func (s *Handlers) LiftFence(c *rest.Call) error {
	if s.Fencer == nil {
		return rest.NotConfigured("fencing")
	}
	pending, err := s.Fencer.Lift(c.Request.Context())
	if err != nil {
		return err
	}
	s.auditFencing(c, fsm.FenceLift{})
	return s.replyFencing(c, pending)
}

func (s *Handlers) ForgetFormer(c *rest.Call) error {
	if s.Fencer == nil {
		return rest.NotConfigured("fencing")
	}
	pending, err := s.Fencer.Forget(c.Request.Context(), c.Param("id"))
	if err != nil {
		return err
	}
	s.auditFencing(c, fsm.FenceForget{Node: c.Param("id")})
	return s.replyFencing(c, pending)
}

// auditFencing logs a change to the fencing state and, if the cluster can commit it, adds it to the audit log. The
// change itself requires no quorum.
func (s *Handlers) auditFencing(c *rest.Call, change fsm.Body) {
	var err error
	if c.State.Has(feature.Fencing) {
		_, err = c.Propose(change, nil)
	}
	c.Logger.Info("read-only (fencing) status changed", "action", change.Kind(), "actor", c.Rights.Name(), "request_id", c.ID, "audit_error", err)
}

func (s *Handlers) replyFencing(c *rest.Call, pending []string) error {
	former := s.Fencer.Former()
	if leader, _ := s.LeaderStatus(c.Request.Context()); leader != nil && len(leader.Former) > 0 {
		former = leader.Former
	}
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, api.Fencing{Node: c.Node.ID(), Fence: s.Fencer.Fence(), Former: append([]api.FormerNode{}, former...), Pending: pending})
}
