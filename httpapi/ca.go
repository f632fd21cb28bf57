package httpapi

import (
	"net/http"

	"kontiki/errs"
)

func (s *server) getAuthority(c *call) error {
	if s.Authority == nil {
		return noAuthority()
	}
	return c.reply(http.StatusOK, s.Authority())
}

func (s *server) replaceAuthority(c *call) error {
	if s.ReplaceAuthority == nil {
		return noAuthority()
	}
	if err := s.ReplaceAuthority(c.Request.Context(), c.actor()); err != nil {
		return err
	}
	s.stamp(c, s.Replica.State().Index)
	return c.reply(http.StatusOK, s.Authority())
}

func noAuthority() error {
	return errs.New(errs.Unavailable, "this node does not manage the cluster CA").WithHint("use another node")
}
