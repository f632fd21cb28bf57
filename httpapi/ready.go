package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// paramFor selects the kind of readiness to check.
const paramFor = "for"

// unconfirmed is the time without leader contact after which this node's state counts as stale.
const unconfirmed = 3 * time.Second

// ready is the readiness check for load balancers. It checks for user traffic by default, and for API writes with
// for=writes.
func (s *server) ready(c *call) error {
	use, err := oneOf(c.query, paramFor, []string{api.ForWrites})
	if err != nil {
		return err
	}
	s.stamp(c, s.Replica.State().Index)
	if use == api.ForWrites {
		err = cmp.Or(s.fenced(errs.Unavailable), s.Node.Ready())
	} else {
		use, err = api.ForUsers, s.Node.Serves()
	}
	if err != nil {
		return unready(use, err)
	}
	out := api.Health{Status: "ok", Node: s.Node.ID(), For: use, Stale: s.outdated()}
	if out.Stale > 0 {
		out.Notice = "no contact with a leader: serving the last known state"
	}
	return c.reply(http.StatusOK, out)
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

// outdated returns how stale this node's state may be, or 0 if it had recent contact with a leader.
func (s *server) outdated() fsm.Millis {
	if _, ago := s.Node.Leader(); ago >= unconfirmed {
		return fsm.Millis(ago.Milliseconds())
	}
	return 0
}

// refreshState syncs with the leader and reports whether the state has advanced past the given log index. Call it
// before reporting "not found", because the object may just have been created through another node. Without a leader it
// returns false immediately.
func (s *server) refreshState(c *call, than uint64) bool {
	return s.Renew != nil && s.Renew(c.Request.Context()) == nil && s.Replica.State().Index > than
}

// serveRoute calls the route's handler. A read that fails with "not found" is retried once if this node was behind the
// leader.
func (s *server) serveRoute(c *call) error {
	if err := s.checkFence(c.route); err != nil {
		return err
	}
	err := c.route.serve(s, c)
	reads := c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
	if errs.CodeOf(err) != errs.NotFound || !reads || c.state == nil || c.Writer.Written() || !s.refreshState(c, c.state.Index) {
		return err
	}
	c.state = s.Replica.State()
	return c.route.serve(s, c)
}
