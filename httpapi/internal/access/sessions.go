package access

import (
	"net/http"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/httpapi/internal/rest"
)

// GetMe returns the caller's identity and roles, so that clients can offer only the permitted actions.
func (s *Handlers) GetMe(c *rest.Call, state *fsm.State) error {
	out := api.Me{Name: c.Rights.Name(), User: c.Rights.User != nil, Token: c.Token.Name, ID: c.Token.ID, Taken: rest.ProjectAt(state, c.Request.Host), Role: c.Rights.Role(""), Actions: c.Token.Actions,
		ExpiresAt: c.Token.ExpiresAt, Level: state.Level()}
	if u := state.User(c.Token.User); u != nil && u.TOTP != nil {
		out.TOTP, out.RecoveryCodesLeft = true, u.TOTP.RecoveryCodesLeft
	}
	out.SSO = out.User && c.Rights.User.SSO != nil
	for _, p := range c.Rights.Projects() {
		if r := c.Rights.Role(p); r != out.Role && r != "" {
			if out.Projects == nil {
				out.Projects = map[string]fsm.UserRole{}
			}
			out.Projects[p] = r
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Handlers) ListSessions(c *rest.Call, state *fsm.State) error {
	return rest.List(c, "sessions", state.Tokens(), func(t *fsm.Token) (api.Session, string, bool) {
		if !t.Session || c.Rights.User == nil || t.User != c.Rights.User.Name {
			return api.Session{}, t.ID, false
		}
		_, err := state.RightsOf(t, fsm.Now()) // fails if the session has expired, or its token was revoked
		return api.Session{ID: t.ID, This: c.Session != nil && t.ID == c.Session.ID, Address: t.Address, CreatedAt: t.CreatedAt,
			LastUsedAt: t.LastUsedAt, ExpiresAt: t.ExpiresAt}, t.ID, err == nil
	})
}

// EndSessions signs out one or all of the caller's sessions.
func (s *Handlers) EndSessions(c *rest.Call) error {
	id, one := c.Query["id"]
	end := fsm.SessionEnd{ID: id, User: c.Token.User}
	switch {
	case id == api.ThisSession && c.Session != nil:
		if end.ID = c.Session.ID; s.local.end(func(t *fsm.Token) bool { return t.ID == end.ID }) {
			return c.Empty()
		}
	case c.Rights.User == nil || id == api.ThisSession:
		return errs.New(errs.Conflict, "cannot sign out: the request uses an API token, not a session").WithHint("revoke the token with: kontiki token revoke %s", c.Token.ID)
	case one && id == "":
		return errs.New(errs.Invalid, "the session ID is empty").WithField("id").WithHint("omit the session ID to sign out all sessions")
	case id == "":
		s.local.end(func(t *fsm.Token) bool { return t.User == end.User })
	}
	return c.Submit(end)
}
