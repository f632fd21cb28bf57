package cluster

import (
	"context"
	"net/http"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

func (s *Handlers) GetAuthority(c *rest.Call) error {
	if s.Authority == nil {
		return noAuthority()
	}
	return c.Reply(http.StatusOK, s.Authority())
}

func (s *Handlers) RotateAuthority(c *rest.Call) error {
	if s.ReplaceAuthority == nil {
		return noAuthority()
	}
	err := s.ReplaceAuthority(c.Request.Context(), func(b fsm.Body) error {
		_, err := c.Propose(b, nil)
		return err
	})
	if errs.CodeOf(err) == errs.Conflict { // the replacement in progress may be an earlier attempt of this request
		_, err = c.ReplayOr(err, nil)
	}
	if err != nil {
		return err
	}
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, s.Authority())
}

func noAuthority() error {
	return errs.New(errs.Unavailable, "this node does not manage the cluster CA").WithHint("use another node")
}

// RotateSecrets creates a new key and re-encrypts every secret with it.
func (s *Handlers) RotateSecrets(c *rest.Call) error {
	if c.Secrets == nil {
		return rest.NotConfigured("secrets")
	}
	defer c.TakeLong()()
	done, err := c.Secrets.Rotate(c.Request.Context(), func(_ context.Context, b fsm.Body) (fsm.Result, error) { return c.Propose(b, nil) })
	if err != nil {
		return err
	}
	c.Stamp(c.Replica.State().Index)
	return c.Reply(http.StatusOK, done)
}
