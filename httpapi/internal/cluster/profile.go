package cluster

import (
	"cmp"
	"io"
	"strconv"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

func (s *Handlers) GetProfile(c *rest.Call) error {
	if s.Profile == nil {
		return rest.NotConfigured("profiles")
	}
	query := c.Request.URL.Query()
	node, kind, d := c.Param("id"), cmp.Or(query.Get("kind"), api.ProfileKinds[0]), api.DefaultProfileDuration
	if text := query.Get("seconds"); text != "" {
		seconds, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return errs.New(errs.Invalid, "%q is not a number of seconds", errs.Clip(text)).WithField("seconds")
		}
		d = time.Duration(seconds) * time.Second
	}
	if err := api.CheckProfile(kind, d); err != nil {
		return err
	}
	if c.State.Node(node) == nil {
		return fsm.NotFound("node", node)
	}
	c.ClearDeadlines()
	profile, err := s.Profile(c.Request.Context(), node, kind, d)
	if err != nil {
		return err
	}
	c.Logger.Info("profile recorded", "target_node", node, "kind", kind, "actor", c.Actor())
	return c.Attach("application/octet-stream", node+"-"+kind+".pprof", func(w io.Writer) error {
		_, err := w.Write(profile)
		return err
	})
}
