package client

import (
	"context"
	"net/http"
	"net/url"

	"kontiki/api"
	"kontiki/fsm"
)

// Me returns the caller's identity and roles.
func (c *Client) Me(ctx context.Context) (api.Me, error) {
	return get[api.Me](ctx, c, "/api/me", nil)
}

// SignIn creates a session. Its secret is returned only once.
func (c *Client) SignIn(ctx context.Context, in api.SignIn) (api.SignedIn, error) {
	return send[api.SignedIn](ctx, c, http.MethodPost, "/api/sessions", in)
}

// SignInWithToken exchanges the client's API token for a session with the same rights. The secret is returned only once.
func (c *Client) SignInWithToken(ctx context.Context) (api.SignedIn, error) {
	return receive[api.SignedIn](ctx, c, call{method: http.MethodPost, path: "/api/sessions/token"})
}

// SetPassword sets a password, authenticated by the key from a one-time link or by the old password.
func (c *Client) SetPassword(ctx context.Context, in api.PasswordSet) error {
	return c.do(ctx, call{method: http.MethodPost, path: "/api/password", json: in}, nil)
}

// Sessions lists the caller's own sessions.
func (c *Client) Sessions(ctx context.Context, l List) (api.Page[api.Session], error) {
	return get[api.Page[api.Session]](ctx, c, "/api/sessions", l.values())
}

// EndSessions signs out one of the caller's sessions, or all of them if id is "".
func (c *Client) EndSessions(ctx context.Context, id string) error {
	path := "/api/sessions"
	if id != "" {
		path += "?" + url.Values{"id": {id}}.Encode()
	}
	return c.remove(ctx, path)
}

// Users lists users, sorted by name.
func (c *Client) Users(ctx context.Context, l List) (api.Page[fsm.User], error) {
	return get[api.Page[fsm.User]](ctx, c, "/api/users", l.values())
}

// AddUser creates a user. The one-time link for setting the password is returned only once.
func (c *Client) AddUser(ctx context.Context, in api.UserAdd) (api.Invited, error) {
	return send[api.Invited](ctx, c, http.MethodPost, "/api/users", in)
}

// SetUser updates a user's roles.
func (c *Client) SetUser(ctx context.Context, name string, in api.UserSet) (fsm.User, error) {
	return send[fsm.User](ctx, c, http.MethodPatch, userPath(name), in)
}

// InviteUser creates a new one-time link and invalidates earlier ones.
func (c *Client) InviteUser(ctx context.Context, name string) (api.Invited, error) {
	return send[api.Invited](ctx, c, http.MethodPost, userPath(name)+"/invite", nil)
}

// SignOutUser signs out all of a user's sessions.
func (c *Client) SignOutUser(ctx context.Context, name string) error {
	return c.remove(ctx, userPath(name)+"/sessions")
}

// RemoveUser deletes a user, including their sessions and tokens.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	return c.remove(ctx, userPath(name))
}

func userPath(name string) string { return "/api/users/" + url.PathEscape(name) }
