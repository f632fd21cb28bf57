package httpapi

import (
	"crypto/sha256"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/feature"
)

// admit validates the query, rejects cross-origin writes and authenticates the request.
func (s *server) admit(c *call) error {
	if err := c.parseQuery(); err != nil {
		return err
	}
	if c.Request.Method != http.MethodGet && c.Request.Method != http.MethodHead {
		if err := s.origin.Check(c.Request); err != nil {
			return errs.New(errs.Forbidden, "cross-origin requests are not allowed").
				WithHint("use the CLI, or a client that sends no Origin header")
		}
	}
	if c.route.open {
		return nil
	}
	return s.authorize(c)
}

// authorize authenticates the request's bearer token and checks its permissions.
func (s *server) authorize(c *call) error {
	scheme, secret, _ := strings.Cut(c.Request.Header.Get("Authorization"), " ")
	if secret = strings.TrimSpace(secret); !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return unauthorized("an API token is required")
	}
	c.hash = sha256.Sum256([]byte(secret))
	c.state = s.Replica.State()
	c.token = s.findToken(c.state, c.hash[:])
	if c.token == nil && c.Request.Header.Get(api.HeaderMinIndex) != "" {
		// Wait for the client's minimum index, because this node may not have applied the token's creation yet.
		if err := s.waitForMinIndex(c); err != nil {
			return err
		}
		c.state = s.Replica.State()
		c.token = s.findToken(c.state, c.hash[:])
	}
	if c.token == nil {
		if err := s.retryTokenLookup(c); err != nil {
			return s.wrongToken(c, err)
		}
	}
	var err error
	if c.rights, err = c.state.RightsOf(c.token, fsm.Now()); err != nil {
		return errs.From(err).WithHint("sign in again, or ask an administrator for a new token")
	}
	if c.token.Session {
		c.session, c.token = c.token, c.rights.Token
	} else if api.Via(c.Request.Context()) == fsm.ViaPage && c.route.path != pathTokenSignIn && c.state.Has(feature.TokenSessions) {
		// Earlier versions stored the API token in the cookie. Such a cookie is accepted only below Level8, where nodes
		// may still run those versions.
		return errs.New(errs.Unauthorized, "the session is no longer valid").WithHint("sign in again")
	}
	s.Ledger.used(c.state, c.token, fsm.Now())
	if c.session != nil && c.session != c.token && c.state.Token(c.session.ID) != nil {
		s.Ledger.used(c.state, c.session, fsm.Now())
	}
	return s.allowed(c)
}

// findToken returns the API token or session whose secret has the given hash, or nil.
func (s *server) findToken(state *fsm.State, hash []byte) *fsm.Token {
	if t := state.TokenByHash(hash); t != nil {
		return t
	}
	return s.signInState.local.find(hash)
}

// retryTokenLookup catches up with the leader and looks for the token again. The token may just have been created
// through another node, or this node may be starting or partitioned, so a local miss does not prove that the token is
// invalid.
func (s *server) retryTokenLookup(c *call) error {
	ready := s.Node.Ready()
	if ready == nil && s.Renew != nil {
		ready = s.Renew(c.Request.Context())
	}
	c.state = s.Replica.State()
	c.token = s.findToken(c.state, c.hash[:])
	switch {
	case c.token != nil:
		return nil
	case ready != nil:
		return errs.New(errs.Unavailable, "this node cannot verify the token yet: %w", ready).
			WithHint("retry in a moment, or use another node")
	}
	return unauthorized("invalid token")
}

func unauthorized(why string) error {
	return errs.New(errs.Unauthorized, "%s", why).WithHint("send the header Authorization: Bearer <token>")
}

// stillAuthorized reports whether the token of a long-running request is still valid and permitted.
func (s *server) stillAuthorized(c *call) bool {
	state := s.Replica.State()
	t := s.findToken(state, c.hash[:])
	if t == nil {
		return false
	}
	rights, err := state.RightsOf(t, fsm.Now())
	if err == nil {
		c.rights = rights
	}
	return err == nil && s.allowed(c) == nil
}
