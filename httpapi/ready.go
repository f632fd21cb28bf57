package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// paramFor says what a node is asked to be ready for.
const paramFor = "for"

// unconfirmed is how long ago a leader may have been heard of for the state to pass for that of the cluster.
const unconfirmed = 3 * time.Second

// ready answers load balancers: those that send users, and with for=writes those that send what changes something.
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
		out.Notice = "no leader confirms the state of this node: users are served what was committed last"
	}
	return c.reply(http.StatusOK, out)
}

// unready says what the node is not ready for.
func unready(use string, why error) error {
	if errs.Status(errs.CodeOf(why)) != http.StatusServiceUnavailable {
		return errs.New(errs.Unavailable, "the node is not ready for %s: %w", use, why)
	}
	e := *errs.From(why)
	e.Message = "not ready for " + use + ": " + e.Message
	return &e
}

// outdated says how old this node's state may be, 0 while a leader confirms it, or did a moment ago.
func (s *server) outdated() fsm.Millis {
	if _, ago := s.Node.Leader(); ago >= unconfirmed {
		return fsm.Millis(ago.Milliseconds())
	}
	return 0
}

// knowsMore reports whether this node's state goes beyond an index once it has everything that was committed when this was
// called. It is asked before anybody is told that something is not there, which may have been made a moment ago, through another
// node. Without a leader the answer is no, at once.
func (s *server) knowsMore(c *call, than uint64) bool {
	return s.Renew != nil && s.Renew(c.Request.Context()) == nil && s.Replica.State().Index > than
}

// serveRoute does the route's own work. A read that did not find something looks again when the cluster is further than this node was.
func (s *server) serveRoute(c *call) error {
	if err := s.checkFence(c.route); err != nil {
		return err
	}
	err := c.route.serve(s, c)
	reads := c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
	if errs.CodeOf(err) != errs.NotFound || !reads || c.state == nil || c.Writer.Written() || !s.knowsMore(c, c.state.Index) {
		return err
	}
	c.state = s.Replica.State()
	return c.route.serve(s, c)
}
