package httpapi

import (
	"context"
	"net/http"
	"slices"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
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

func (s *server) fenceRoutes() []route {
	return []route{
		{method: http.MethodGet, path: "/api/fence", serve: (*server).getFence, about: "Returns whether this node is read-only (fenced) because of a disaster recovery. Also lists the nodes that the recovery removed."},
		{method: http.MethodPost, path: "/api/fence/lift", write: true, serve: (*server).liftFence, about: "Makes a read-only (fenced) cluster accept changes again. The replacement cluster created by kontiki recover will not make it read-only again."},
		{method: http.MethodPost, path: "/api/fence/former/:id/forget", write: true, serve: (*server).forgetFormer, about: "Stops monitoring a node that was removed during a disaster recovery (kontiki recover)."},
	}
}

// allowedWhileFenced lists the writes that a fenced node accepts: those needed to inspect it and to lift the fence.
var allowedWhileFenced = []string{"POST /api/sessions", "POST " + pathTokenSignIn, "POST /api/sso/authorizations", "POST /api/sessions/sso", "DELETE /api/sessions",
	"PUT /api/nodes/:id/log-level", "POST /api/fence/lift"}

// fenced returns an error if this node is fenced.
func (s *server) fenced(code errs.Code) error {
	if s.Fencer == nil {
		return nil
	}
	if f := s.Fencer.Fence(); f != nil {
		return errs.New(code, "%s", f.Message()).WithHint("%s", f.Hint())
	}
	return nil
}

// checkFence refuses changes while this node is fenced.
func (s *server) checkFence(r *route) error {
	if !r.write {
		return nil
	}
	if err := s.fenced(errs.Fenced); err != nil && !slices.Contains(allowedWhileFenced, r.method+" "+r.path) {
		return err
	}
	return nil
}

func (s *server) getFence(c *call) error {
	if s.Fencer == nil {
		return notConfigured("fencing")
	}
	return s.replyFencing(c, nil)
}

func (s *server) liftFence(c *call) error {
	if s.Fencer == nil {
		return notConfigured("fencing")
	}
	pending, err := s.Fencer.Lift(c.Request.Context())
	if err != nil {
		return err
	}
	s.auditFencing(c, fsm.FenceLift{})
	return s.replyFencing(c, pending)
}

func (s *server) forgetFormer(c *call) error {
	if s.Fencer == nil {
		return notConfigured("fencing")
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
func (s *server) auditFencing(c *call, change fsm.Body) {
	var err error
	if c.state.Has(feature.Fencing) {
		_, err = s.propose(c, change, nil)
	}
	s.Logger.Info("read-only (fencing) status changed", "action", change.Kind(), "actor", c.rights.Name(), "request_id", c.id, "audit_error", err)
}

func (s *server) replyFencing(c *call, pending []string) error {
	former := s.Fencer.Former()
	if leader, _ := s.leaderStatus(c.Request.Context()); leader != nil && len(leader.Former) > 0 {
		former = leader.Former
	}
	s.stamp(c, s.Replica.State().Index)
	return c.reply(http.StatusOK, api.Fencing{Node: s.Node.ID(), Fence: s.Fencer.Fence(), Former: append([]api.FormerNode{}, former...), Pending: pending})
}
