package cluster

import (
	"context"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// Mirror repairs the PostgreSQL mirror. Its methods fail with errs.NoLeader or a database error.
type Mirror interface {
	// Verify compares the mirror with the state and repairs any differences.
	Verify(ctx context.Context) (api.MirrorVerification, error)
	// Rebuild rewrites the mirror from the state.
	Rebuild(ctx context.Context) (api.MirrorRebuilt, error)
}

// GetMirror responds with the leader's mirror status, or with what this node knows if the leader is unreachable.
func (s *Handlers) GetMirror(c *rest.Call, state *fsm.State) error {
	leader, unknown := s.AwaitLeaderStatus(c.Request.Context())
	out := api.MirrorStatus{State: api.MirrorOff, Unknown: unknown}
	if leader != nil {
		out.Node = leader.Leader
		if leader.Mirror != nil {
			out = *leader.Mirror
		}
	}
	out.Reported = state.Mirror()
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) VerifyMirror(c *rest.Call) error {
	if s.Mirror == nil {
		return rest.NotConfigured("mirror")
	}
	defer c.TakeLong()()
	out, err := s.Mirror.Verify(c.Request.Context())
	if err != nil {
		return err
	}
	c.Logger.Info("mirror verified", "mended", out.Mended(), "altered", out.Altered, "actor", c.Actor())
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) RebuildMirror(c *rest.Call) error {
	if s.Mirror == nil {
		return rest.NotConfigured("mirror")
	}
	defer c.TakeLong()()
	c.Logger.Info("rebuilding the mirror", "actor", c.Actor())
	out, err := s.Mirror.Rebuild(c.Request.Context())
	if err != nil {
		return err
	}
	c.Logger.Info("mirror rebuilt", "rows", out.Rows, "index", out.Applied, "took", out.Took.Std(), "actor", c.Actor())
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, out)
}

// ForgetMirror fails while a mirror is configured, because the leader would register the mirror again at once.
func (s *Handlers) ForgetMirror(c *rest.Call) error {
	leader, unknown := s.AwaitLeaderStatus(c.Request.Context())
	switch {
	case leader == nil:
		return errs.New(errs.NoLeader, "cannot check whether the leader is configured with a PostgreSQL mirror: %s", unknown).WithHint("retry in a moment")
	case leader.Mirror != nil:
		return errs.New(errs.Conflict, "cannot unregister the PostgreSQL mirror: it is still configured on the leader, node %q", leader.Leader).
			WithHint("restart every node without the postgres setting first")
	}
	return c.Submit(fsm.MirrorForget{})
}
