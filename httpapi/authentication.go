package httpapi

import (
	"crypto/sha256"
	"net/http"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
	"kontiki/internal/base/feature"
)

// admit validates the query, rejects cross-origin writes and authenticates the request.
func (s *server) admit(c *rest.Call) error {
	if err := c.ParseQuery(); err != nil {
		return err
	}
	if c.Request.Method != http.MethodGet && c.Request.Method != http.MethodHead {
		if err := s.origin.Check(c.Request); err != nil {
			return errs.New(errs.Forbidden, "cross-origin requests are not allowed").
				WithHint("use the CLI, or a client that sends no Origin header")
		}
	}
	if s.AwaitReplay != nil && (!c.Route.Public || c.Route.Write) { // the public writes check passwords and secrets
		if err := s.AwaitReplay(c.Request.Context()); err != nil {
			return err
		}
	}
	if c.Route.Public {
		return nil
	}
	return s.authorize(c)
}

// authorize authenticates the request's bearer token and checks its permissions.
func (s *server) authorize(c *rest.Call) error {
	scheme, secret, _ := strings.Cut(c.Request.Header.Get("Authorization"), " ")
	if secret = strings.TrimSpace(secret); !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return rest.Unauthorized("an API token is required")
	}
	c.TokenHash = sha256.Sum256([]byte(secret))
	c.State = s.Replica.State()
	c.Token = s.access.FindToken(c.State, c.TokenHash[:])
	if c.Token == nil && c.Request.Header.Get(api.HeaderMinIndex) != "" {
		// Wait for the client's minimum index, because this node may not have applied the token's creation yet.
		if err := c.WaitForMinIndex(); err != nil {
			return err
		}
		c.State = s.Replica.State()
		c.Token = s.access.FindToken(c.State, c.TokenHash[:])
	}
	if c.Token == nil {
		if err := s.retryTokenLookup(c); err != nil {
			return s.access.WrongToken(c, err)
		}
	}
	var err error
	if c.Rights, err = c.State.RightsOf(c.Token, fsm.Now()); err != nil {
		return errs.From(err).WithHint("sign in again, or ask an administrator for a new token")
	}
	if c.Token.Session {
		c.Session, c.Token = c.Token, c.Rights.Token
	} else if api.Via(c.Request.Context()) == fsm.ViaPage && c.Route.Name != "SignInWithToken" && c.State.Has(feature.TokenSessions) {
		// Earlier versions stored the API token in the cookie. Such a cookie is accepted only below Level8, where nodes
		// may still run those versions.
		return errs.New(errs.Unauthorized, "the session is no longer valid").WithHint("sign in again")
	}
	s.Ledger.used(c.State, c.Token, fsm.Now())
	if c.Session != nil && c.Session != c.Token && c.State.Token(c.Session.ID) != nil {
		s.Ledger.used(c.State, c.Session, fsm.Now())
	}
	return s.allowed(c)
}

// retryTokenLookup catches up with the leader and looks for the token again. The token may just have been created
// through another node, or this node may be starting or partitioned, so a local miss does not prove that the token is
// invalid.
func (s *server) retryTokenLookup(c *rest.Call) error {
	ready := s.Node.Ready()
	if ready == nil && s.Renew != nil {
		ready = s.Renew(c.Request.Context())
	}
	c.State = s.Replica.State()
	c.Token = s.access.FindToken(c.State, c.TokenHash[:])
	switch {
	case c.Token != nil:
		return nil
	case ready != nil:
		return errs.New(errs.Unavailable, "this node cannot verify the token yet: %w", ready).
			WithHint("retry in a moment, or use another node")
	}
	return rest.Unauthorized("invalid token")
}

// stillAuthorized reports whether the token of a long-running request is still valid and permitted.
func (s *server) stillAuthorized(c *rest.Call) bool {
	state := s.Replica.State()
	t := s.access.FindToken(state, c.TokenHash[:])
	if t == nil {
		return false
	}
	rights, err := state.RightsOf(t, fsm.Now())
	if err == nil {
		c.Rights = rights
	}
	return err == nil && s.allowed(c) == nil
}
