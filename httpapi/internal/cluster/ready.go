package cluster

import (
	"cmp"
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/httpapi/internal/rest"
)

// paramFor selects the kind of readiness to check.
const paramFor = "for"

// GetReadiness is the readiness check for load balancers. It checks for user traffic by default, and for API writes with
// for=writes.
func (s *Handlers) GetReadiness(c *rest.Call) error {
	use, err := rest.OneOf(c.Query, paramFor, []string{api.ForWrites})
	if err != nil {
		return err
	}
	c.Stamp(c.Replica.State().Index)
	if use == api.ForWrites {
		err = cmp.Or(c.Fenced(errs.Unavailable), c.Node.Ready())
	} else {
		use, err = api.ForUsers, c.Node.Serves()
	}
	if err != nil {
		return unready(use, err)
	}
	out := api.Health{Status: "ok", Node: c.Node.ID(), For: use, Stale: c.Outdated()}
	if out.Stale > 0 {
		out.Notice = "no contact with a leader: serving the last known state"
	}
	return c.Reply(http.StatusOK, out)
}

// unready returns a 503 error that names what the node is not ready for.
func unready(use string, why error) error {
	if errs.Status(errs.CodeOf(why)) != http.StatusServiceUnavailable {
		return errs.New(errs.Unavailable, "the node is not ready for %s: %w", use, why)
	}
	e := *errs.From(why)
	e.Message = "not ready for " + use + ": " + e.Message
	return &e
}
